// Keys: which key hurts, and which keys have conflicts?

import { h, redraw } from "../lib/dom.js";
import { about, bytes, count, counted, duration, percent } from "../lib/format.js";
import { live } from "../lib/live.js";
import { linkTo, linkWith, route, submitted } from "../lib/route.js";
import { decode, isArgument, patternBytes, visible } from "../lib/text.js";
import { card, empty, failed, gauge, keyName, message, meter, notice, select, table, tabs, when } from "../parts/blocks.js";
import { typeName } from "../parts/collection.js";
import { clockwise, commands } from "../parts/command.js";
import { badge } from "../parts/state.js";
import { keyDetails } from "./key.js";
import { busiestFirst } from "./namespaces.js";
import { prefixesView } from "./prefixes.js";
import { dropScan, LIMIT, scan, stopScan } from "./scan.js";

/** @import { ListedKey, Routes, WhoAmI } from "../api" */
/** @import { Filter, Scan } from "./scan.js" */

const DATABASES = 16;
const NAMED_NAMESPACES = 5;
/** A rate from fewer samples is marked as rough. */
const FEW_SAMPLES = 10;
const LISTS = /** @type {const} */ ([
	{ id: "hot", title: "Hot", heading: "Hot keys" },
	{ id: "prefixes", title: "Prefixes", heading: "Keys by prefix" },
	{ id: "largest", title: "Largest", heading: "Largest keys" },
	{ id: "siblings", title: "Siblings", heading: "Keys with siblings" },
	{ id: "search", title: "Search", heading: "Keys that match" },
]);

/** @param {WhoAmI} me */
export function keysPage(me) {
	const { list, match, db, prefix, delimiter, key, in: database } = route().parameters;
	const namespace = me.namespace ?? route().parameters.namespace;
	// A scan runs only while its progress and its button Stop are shown.
	if (database !== undefined) {
		stopScan();
		return keyDetails(key ?? "", database, namespace);
	}
	const { id, heading } = LISTS.find(({ id }) => id === list) ?? LISTS[0];
	const filter = { match, db, namespace };
	const links = LISTS.map((tab) => ({
		title: tab.title,
		href: linkTo("keys", { list: tab.id, ...filter }),
		current: tab.id === id,
	}));
	const pattern = match && patternBytes(match);
	const given = Object.entries({ ...filter, match: pattern && decode(pattern) });
	const flags = given.flatMap(([flag, value]) => (value ? `--${flag}=${value}` : []));
	const grouping = id === "prefixes" && { prefix, delimiter: delimiter || ":" };
	const hasCommand = id !== "search" && !grouping && flags.every(isArgument);
	const footer = hasCommand && commands(clockwise("The same in a terminal", ["keys", `--${id}`, ...flags]));
	if (id === "hot") dropScan();
	const running = id !== "hot" && scan(id, { ...filter, ...grouping });
	return [
		h("div.toolbar", tabs("Lists of keys", links), filterForm({ ...filter, ...grouping }, me)),
		!namespace && me.may.namespaces && leftOut(id === "hot", me),
		running
			? card(heading, scanButton(running), scanned(running), footer)
			: card(
					heading,
					"Estimated from samples of recent requests",
					when(live("keys/hot", { ...filter, match: pattern, limit: LIMIT }), hot),
					footer,
				),
	];
}

/** Names the busiest or largest namespaces. @param {boolean} byLoad @param {WhoAmI} me */
function leftOut(byLoad, me) {
	const all = live("namespaces").data?.namespaces ?? [];
	const first = (byLoad ? busiestFirst(all) : all.toSorted((a, b) => b.bytes - a.bytes)).slice(0, NAMED_NAMESPACES);
	const named = first.map((it, at) => [
		at > 0 && ", ",
		me.may.enter_namespaces ? h("a", { href: linkWith({ namespace: it.name }) }, it.name) : it.name,
		` (${byLoad ? `${about(it.commands_per_second)} commands/s` : bytes(it.bytes)})`,
	]);
	const more = all.length - first.length;
	return (
		all.length > 0 &&
		h("p.quiet", "Only the sharded keyspace. Namespaces left out: ", named, more > 0 && ` and ${count(more)} more`)
	);
}

/** @param {Filter} filter @param {WhoAmI} me */
function filterForm({ match, db, namespace, delimiter }, me) {
	const names =
		(me.may.namespaces && me.may.enter_namespaces && live("namespaces").data?.namespaces.map(({ name }) => name)) || [];
	// The namespace of the link is there before the list has arrived.
	const namespaces = [...new Set(["", namespace ?? "", ...names])].map((name) => [name, visible(name) || "None (sharded)"]);
	const onsubmit = (/** @type {SubmitEvent} */ event) => {
		location.hash = linkWith(submitted(event));
		// The link may be the same as before.
		dropScan();
		redraw();
	};
	const databases = [["", "All"], ...Array.from({ length: DATABASES }, (_, at) => [`${at}`, `${at}`])];
	const pattern = h("input", { name: "match", value: match, placeholder: "cart:*", autocapitalize: "off", spellcheck: "false" });
	return h(
		"form",
		{ role: "search", onsubmit },
		h("label.field.grows", h("span", "Pattern"), pattern),
		delimiter &&
			h("label.field", h("span", "Split at"), h("input", { name: "delimiter", value: delimiter, maxlength: 1, size: 1 })),
		!me.namespace && namespaces.length > 1 && select("Namespace", namespaces, { name: "namespace", value: namespace ?? "" }),
		select("Database", databases, { name: "db", value: db ?? "" }),
		h("button", "Apply"),
	);
}

/** @param {Pick<ListedKey, "db" | "base64">} key */
function keyId({ db, base64 }) {
	return `${db} ${base64}`;
}

/** @param {Pick<ListedKey, "db" | "base64">} key */
function keyLink({ db, base64 }) {
	return [
		h("a.key-name", { href: linkWith({ key: base64, in: db }) }, keyName(base64)),
		db !== 0 && h("small", `database ${db}`),
	];
}

/** @param {Routes["keys/hot"]} answer */
function hot({ keys, warnings }) {
	return [
		warnings.map((warning) => notice("warn", "Some requests are missing: ", message(warning))),
		keys.length === 0
			? empty("keys", "No hot keys", "Keys appear here while clients use them often.")
			: table(keys, keyId, [
					["Key", keyLink, "wide"],
					["Share", ({ share }) => gauge(percent(share), share), "number"],
					["Requests/s", (key) => `${key.samples < FEW_SAMPLES ? "~" : ""}${about(key.requests_per_second)}`, "number"],
					["Reads/s", (key) => about(key.reads_per_second), "number"],
					["Writes/s", (key) => about(key.writes_per_second), "number"],
					["Owners", ({ owners }) => owners.join(", ")],
				]),
	];
}

/** @param {Scan} scan */
function scanButton(scan) {
	const [text, onclick] = scan.running
		? ["Stop", () => scan.stop()]
		: scan.canGoOn()
			? ["Go on", () => scan.run()]
			: ["Scan again", () => scan.again()];
	return [
		h(
			"span",
			{ role: "status" },
			// The pages of a search examine some keys again, so their sum is no number of keys.
			scan.kind === "search" ? `${counted(scan.matched, "key")} found` : `${counted(scan.examined, "key")} examined`,
			scan.progress < 1 && `, ${percent(scan.progress)} of the slots`,
		),
		h("button", { type: "button", onclick }, text),
	];
}

/** @param {Scan} scan */
function scanned(scan) {
	const { kind, keys, matched, missingSlots, warnings, running, progress, failure } = scan;
	const wider = /[^*]$/.test(scan.filter.match ?? "") && `${scan.filter.match}*`;
	const largest = Math.max(1, scan.totalBytes, ...keys.map((key) => key.bytes));
	const isComplete = progress === 1 && missingSlots === 0;
	const nothing =
		kind === "siblings" && isComplete
			? empty("good", "No conflicts found", "No key that matches and that you may read has concurrent values.")
			: empty(
					"search",
					running ? "Scanning" : "No keys found",
					isComplete ? "No key that you may read matches." : "Not all slots have been read.",
					wider && [" A pattern must match the whole name: try ", h("a", { href: linkWith({ match: wider }) }, wider), "."],
				);
	return [
		running && meter(progress),
		failure && failed(failure),
		missingSlots > 0 && notice("warn", `The keys of ${counted(missingSlots, "slot")} are missing: no owner answered.`),
		warnings.map((warning) => notice("warn", "A server was skipped: ", message(warning))),
		kind === "siblings" &&
			matched > 0 &&
			notice("warn", `${counted(matched, "key has", "keys have")} concurrent values. Open one to compare them.`),
		kind === "prefixes" && prefixesView(scan),
		keys.length === 0
			? !failure && matched === 0 && nothing
			: table(keys, keyId, [
					["Key", keyLink, "wide"],
					["Type", ({ type }) => typeName(type)],
					["Size", (key) => gauge(bytes(key.bytes), key.bytes / largest), "number"],
					["Siblings", ({ values }) => (values > 1 ? badge("warn", `${count(values)} siblings`) : "–"), "number"],
					["Expires in", ({ ttl_ms }) => duration(ttl_ms), "number"],
					["Owners", ({ owners }) => owners.join(", ")],
				]),
	];
}
