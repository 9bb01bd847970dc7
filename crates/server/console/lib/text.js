// Users' bytes as text that can be read, and as words for a shell.

/** What cannot be seen or changes the direction of the text around it, and a backslash that would pass for an escape. */
const HIDDEN = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]|\\(?=x[\da-f]{2})/giu;
/** What would let two names look alike. The empty name is shown as `""`. */
const UNCLEAR = /^ | $|^"(?="$)|(?! )[\p{C}\p{Z}\p{DI}]/gu;
/** A byte that is not UTF-8 is kept as a lone surrogate, this far above its value. */
const RAW = 0xdc00;

/** @param {string} text */
export function isBase64(text) {
	return /^([A-Za-z\d+/]{4})*([A-Za-z\d+/]{2}==|[A-Za-z\d+/]{3}=)?$/.test(text);
}

/** @param {string} base64 */
export function fromBase64(base64) {
	return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

/** Text for `visible`. Bytes that are cut may end inside a character. @param {Uint8Array} bytes */
export function decode(bytes, isCut = false) {
	try {
		return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isCut });
	} catch {
		return Array.from(bytes, (byte) => String.fromCharCode(byte < 128 ? byte : RAW + byte)).join("");
	}
}

/** @param {string} text */
function encode(text) {
	return [...new TextEncoder().encode(text)];
}

/** `\xNN` for each byte. @param {string} character */
function escaped(character) {
	const bytes = character.isWellFormed() ? encode(character) : [character.charCodeAt(0) & 255];
	return bytes.map((byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
}

/** Text with its hidden characters escaped, except those in `kept`. @param {string} text */
export function visible(text, kept = "") {
	return text.replace(HIDDEN, (hidden) => (kept.includes(hidden) ? hidden : escaped(hidden)));
}

/** The name of a key, on one line and unlike every other. @param {string} base64 */
export function keyText(base64) {
	return valueText(base64).replaceAll("\\", "\\\\").replace(UNCLEAR, escaped) || '""';
}

/** The bytes of a pattern that is written as `keyText` writes names. @param {string} text */
export function patternBytes(text) {
	const part = (/** @type {string} */ it) => (/^\\x../.test(it) ? [...encode("\\"), Number(`0${it.slice(1)}`)] : encode(it));
	return Uint8Array.from(text === '""' ? [] : (text.match(/\\x[\da-fA-F]{2}|\\[^x]|./gsu) ?? []).flatMap(part));
}

/** @param {string} base64 */
export function valueText(base64, isCut = false) {
	return decode(fromBase64(base64), isCut);
}

/** `clockwise` takes only UTF-8, and no argument of a program can hold a zero byte. @param {string} text */
export function isArgument(text) {
	return text.isWellFormed() && !text.includes("\0");
}

/** One word for bash or zsh that stands for exactly this text. @param {string} text */
export function quoted(text) {
	if (text !== visible(text)) return `$'${text.replace(/[^ -~]|[\\'!]/gu, escaped)}'`;
	return /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
