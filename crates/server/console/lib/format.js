// Numbers, sizes and times as people read them.

const NONE = "–";
const exact = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const timeOfDay = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const dayAndTime = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

/** @param {number} number */
export function count(number) {
	return exact.format(number);
}

/** Such as "1 key" or "1,200 keys". @param {number} number @param {string} noun */
export function counted(number, noun, plural = `${noun}s`) {
	return `${count(number)} ${number === 1 ? noun : plural}`;
}

/** An estimate or a rate, such as "12.3K". @param {number | null} number */
export function about(number) {
	return number === null ? NONE : compact.format(Math.round(number * 100) / 100);
}

/** Only all is 100 %, and only nothing is 0 %. @param {number} share */
export function percent(share) {
	if (share > 0 && share < 0.01) return "<1%";
	return `${share < 1 ? Math.min(99, Math.round(share * 100)) : 100}%`;
}

/** @param {number | null} size */
export function bytes(size) {
	if (size === null) return NONE;
	const power = Math.min(5, Math.floor(Math.log2(Math.max(1, size * 1.024)) / 10));
	return `${short.format(size / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** @param {number | null} us */
export function latency(us) {
	if (us === null) return NONE;
	if (us < 1000) return `${short.format(us)} µs`;
	return us < 1e6 ? `${short.format(us / 1000)} ms` : `${short.format(us / 1e6)} s`;
}

/** @param {number | null} ms */
export function duration(ms) {
	if (ms === null) return NONE;
	const seconds = Math.max(0, Math.round(ms / 1000));
	if (seconds < 120) return `${seconds} s`;
	if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
	return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${count(Math.floor(seconds / 86400))} days`;
}

/** In the browser's time zone; with the date unless that is today. @param {number} ms */
export function time(ms) {
	return (new Date(ms).toDateString() === new Date().toDateString() ? timeOfDay : dayAndTime).format(ms);
}

/** A message of the server as a sentence. @param {string} message */
export function sentence(message) {
	const text = message.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase());
	return /[.?]$/.test(text) ? text : `${text}.`;
}
