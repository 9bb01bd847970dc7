// Users' bytes as text that can be read, and as words for a shell.

/** Characters that cannot be seen, or that change the direction of the text around them. */
const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** @param {string} text */
export function isBase64(text) {
  return /^([A-Za-z\d+/]{4})*([A-Za-z\d+/]{2}==|[A-Za-z\d+/]{3}=)?$/.test(text);
}

/** @param {string} base64 */
export function fromBase64(base64) {
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

/** Null if the bytes are not UTF-8. @param {Uint8Array} bytes */
export function decode(bytes, isCut = false) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isCut });
  } catch {
    return null;
  }
}

/** @param {number} byte */
function hex(byte) {
  return `\\x${byte.toString(16).padStart(2, "0")}`;
}

/** Printable ASCII stays, except for `also`; other bytes become `\xNN`. @param {Uint8Array} bytes */
function escaped(bytes, also = "\\") {
  const stays = (/** @type {number} */ byte) => byte >= 32 && byte < 127 && !also.includes(String.fromCharCode(byte));
  return Array.from(bytes, (byte) => (stays(byte) ? String.fromCharCode(byte) : hex(byte))).join("");
}

/** Text with its hidden characters written as `\xNN`, except those in `kept`. @param {string} text */
export function visible(text, kept = "") {
  return text.replace(HIDDEN, (hidden) => (kept.includes(hidden) ? hidden : escaped(new TextEncoder().encode(hidden))));
}

/** The name of a key, on one line. @param {string} base64 */
export function keyText(base64) {
  const bytes = fromBase64(base64);
  return visible(decode(bytes) ?? escaped(bytes)) || '""';
}

/** A value, for `visible`. One that is cut may end inside a character. @param {string} base64 @param {boolean} isCut */
export function valueText(base64, isCut) {
  const bytes = fromBase64(base64);
  return decode(bytes, isCut) ?? escaped(bytes);
}

/** One word for bash or zsh that stands for exactly this text. @param {string} text */
export function quoted(text) {
  if (text !== visible(text)) return `$'${escaped(new TextEncoder().encode(text), "\\'!")}'`;
  return /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
