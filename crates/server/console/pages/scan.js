// A scan of all keys, step by step. It reads the servers' data, so it runs once and never on a timer.

import { redraw } from "../lib/dom.js";
import { Failure, get, queryText } from "../lib/http.js";
import { fromBase64, isBase64, patternBytes } from "../lib/text.js";

/** @import { FoundKeys, ListedKey, Prefix, Prefixes } from "../api" */
/** @typedef {"largest" | "siblings" | "search" | "prefixes"} Kind */
/** @typedef {{ match?: string, db?: string, namespace?: string, prefix?: string, delimiter?: string }} Filter */

/** The keys of a ranking, and those that a search adds before it waits for the user. */
export const LIMIT = 50;
/** A search keeps the last this many keys, and a scan as many prefixes. */
const MOST_FOUND = 1000;
/** A scan of prefixes waits for the user after it has examined this many keys. */
const MOST_EXAMINED = 100000;
const MOST_WARNINGS = 20;
/** The wait after a page that has read nothing, because an owner was busy. */
const BUSY_PAUSE_MS = 200;

export class Scan {
	/** @type {ListedKey[]} */
	keys = [];
	/** @type {string | null} */
	cursor = null;
	/** @type {Failure | null} */
	failure = null;
	/** Why members were skipped. @type {string[]} */
	warnings = [];
	/** @type {Prefix[]} */
	prefixes = [];
	totalBytes = 0;
	exact = true;
	progress = 0;
	examined = 0;
	matched = 0;
	missingSlots = 0;
	running = false;
	/** Counts the runs, so that the answer to a stopped one is dropped. */
	#runs = 0;
	#match;

	/** @param {Kind} kind @param {Filter} filter */
	constructor(kind, filter) {
		this.kind = kind;
		this.filter = filter;
		this.#match = filter.match;
		void this.run();
	}

	async run() {
		const run = ++this.#runs;
		const enough = this.kind === "search" ? this.matched + LIMIT : Infinity;
		const most = this.kind === "prefixes" ? this.examined + MOST_EXAMINED : Infinity;
		this.running = true;
		this.failure = null;
		redraw();
		try {
			const { prefix = "" } = this.filter;
			if (!isBase64(prefix)) throw new Failure(400, "the link names no prefix");
			const query = { ...this.filter, prefix: prefix && fromBase64(prefix), limit: LIMIT };
			do {
				const page = await get(`keys/${this.kind}`, {
					...query,
					match: this.#match && patternBytes(this.#match),
					cursor: this.cursor,
				});
				if (page.cursor !== null && page.cursor === this.cursor) {
					await new Promise((resolve) => setTimeout(resolve, BUSY_PAUSE_MS));
				}
				if (run !== this.#runs) return;
				this.#add(page);
			} while (this.cursor === null ? this.#triesAsName() : this.matched < enough && this.examined < most);
		} catch (error) {
			if (run !== this.#runs) return;
			this.failure = Failure.from(error);
		}
		this.stop();
	}

	/** A name such as `list[1]` does not match itself, so a search without a result begins again with plain brackets. */
	#triesAsName() {
		const name = this.#match?.replace(/\\.|\[/g, (part) => (part === "[" ? "\\[" : part));
		if (this.kind !== "search" || this.matched + this.missingSlots > 0 || name === this.#match) return false;
		this.#match = name;
		return true;
	}

	/** @param {Prefixes} page */
	#addPrefixes(page) {
		const all = new Map(this.prefixes.map((it) => [it.base64, it]));
		for (const it of page.prefixes) {
			for (const field of /** @type {const} */ (["keys", "bytes", "expiring"])) it[field] += all.get(it.base64)?.[field] ?? 0;
			all.set(it.base64, it);
		}
		this.prefixes = [...all.values()].sort((a, b) => b.bytes - a.bytes).slice(0, MOST_FOUND);
		this.exact &&= page.exact && all.size <= MOST_FOUND;
		this.totalBytes += page.total.bytes;
	}

	/** @param {FoundKeys | Prefixes} page */
	#add(page) {
		if ("prefixes" in page) this.#addPrefixes(page);
		const keys = [...this.keys, ...page.keys];
		const siblings = (/** @type {ListedKey} */ key) => (this.kind === "siblings" ? key.values : 0);
		this.keys =
			this.kind === "search"
				? keys.slice(-MOST_FOUND)
				: keys.sort((a, b) => siblings(b) - siblings(a) || b.bytes - a.bytes).slice(0, LIMIT);
		this.cursor = page.cursor;
		this.progress = page.progress;
		this.examined += page.examined;
		this.matched += page.matched;
		this.missingSlots += page.missing_slots;
		this.warnings = [...new Set([...this.warnings, ...page.warnings])].slice(0, MOST_WARNINGS);
		redraw();
	}

	stop() {
		this.#runs++;
		this.running = false;
		redraw();
	}

	canGoOn() {
		return this.cursor !== null;
	}

	again() {
		last = new Scan(this.kind, this.filter);
	}
}

/** Kept while the user looks at one of its keys. @type {Scan | null} */
let last = null;

/** The scan for a list. It begins when the list is opened. @param {Kind} kind @param {Filter} filter */
export function scan(kind, filter) {
	if (last?.kind !== kind || queryText(last.filter) !== queryText(filter)) {
		dropScan();
		last = new Scan(kind, filter);
	}
	return last;
}

/** Keeps what was found, so that the user can go on. */
export function stopScan() {
	if (last?.running) last.stop();
}

export function dropScan() {
	stopScan();
	last = null;
}
