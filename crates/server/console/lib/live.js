// The data that the page shows. What the last drawing has asked for is refreshed; the rest is dropped.

import { redraw } from "./dom.js";
import { Failure, get, queryText } from "./http.js";

/** @import { Routes } from "../api" */
/** @import { Query } from "./http.js" */
/**
 * The last answer, and the failure since. Both are null until the first request ends.
 * @template T
 * @typedef {{ data: T | null, failure: Failure | null, answeredAt: number, repeats: boolean }} Live
 */
/** @typedef {Live<unknown> & { load: () => Promise<unknown>, busy: boolean, used: boolean }} Source */

const REFRESH_MS = 2000;
/** An older answer is outdated even without a failure: a hidden tab or a sleeping computer asks nothing. */
const CURRENT_MS = 8000;

/** @type {Map<string, Source>} */
const sources = new Map();
let paused = false;

/**
 * The data that `load` returns. `load` gets its last result. Without `repeats` it runs until it has succeeded once.
 * @template T
 * @param {string} id @param {(last: T | null) => Promise<T>} load @returns {Live<T>}
 */
export function source(id, load, repeats = true) {
	if (!sources.has(id)) {
		/** @type {Source & Live<T>} */
		const added = { data: null, failure: null, answeredAt: 0, load: () => load(added.data), repeats, busy: false, used: true };
		sources.set(id, added);
		void refresh(added);
	}
	const found = /** @type {Source & Live<T>} */ (sources.get(id));
	found.used = true;
	return found;
}

/**
 * The answer of a route, refreshed while the page shows it.
 * @template {keyof Routes} R
 * @param {R} route @param {Query} query @returns {Live<Routes[R]>}
 */
export function live(route, query = {}) {
	return source(route + queryText(query), () => get(route, query));
}

/** Whether the last answer must not be taken for the present state. A pause has its own mark. @param {Live<unknown>} source */
export function isOutdated({ data, failure, answeredAt, repeats }) {
	return failure !== null || (data !== null && repeats && !paused && Date.now() - answeredAt > CURRENT_MS);
}

/** @param {Source} source */
async function refresh(source) {
	if (source.busy) return;
	source.busy = true;
	try {
		Object.assign(source, { data: await source.load(), failure: null, answeredAt: Date.now() });
	} catch (error) {
		source.failure = Failure.from(error);
		if (isRefused(source)) source.data = null;
	}
	source.busy = false;
	redraw();
}

/** Refused requests are not repeated: each would add a line to the audit log. @param {Source} source */
function isRefused(source) {
	return [400, 401, 403].includes(source.failure?.status ?? 0);
}

/** Loads one source again. @param {string} id */
export function reload(id) {
	const found = sources.get(id);
	if (found) void refresh(found);
}

/** Ends a drawing. */
export function dropUnused() {
	for (const [id, source] of sources) {
		if (!source.used) sources.delete(id);
		source.used = false;
	}
}

/** Drops all data, for a change of the user. */
export function dropAll() {
	sources.clear();
	redraw();
}

export function isPaused() {
	return paused;
}

export function togglePause() {
	paused = !paused;
	refreshAll();
	redraw();
}

function refreshAll() {
	if (paused || document.hidden) return;
	// The mark must not wait for the answers.
	if ([...sources.values()].some(isOutdated)) redraw();
	for (const source of sources.values()) if ((source.repeats || !source.data) && !isRefused(source)) void refresh(source);
}

setInterval(refreshAll, REFRESH_MS);
document.addEventListener("visibilitychange", refreshAll);
