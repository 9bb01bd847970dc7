// Namespaces: which team loads the cluster?

import { h } from "../lib/dom.js";
import { about, bytes, count } from "../lib/format.js";
import { live } from "../lib/live.js";
import { linkTo } from "../lib/route.js";
import { card, empty, facts, gauge, message, name, notice, table, when } from "../parts/blocks.js";
import { action, commands } from "../parts/command.js";
import { badge, marked, stateBadge, toneOf } from "../parts/state.js";

/** @import { Routes, WhoAmI } from "../api" */
/** @import { Child } from "../lib/dom.js" */
/** @typedef {Routes["namespaces"]["namespaces"][number]} Namespace */

/** One dead server troubles many namespaces. Their rows are marked anyway. */
const MOST_NOTICES = 4;

/** @type {[title: string, cell: (row: Namespace) => Child, kind?: "number"][]} */
const FIGURES = [
	["Keys", ({ measured, keys }) => (measured ? count(keys) : "?"), "number"],
	["Size", (row) => (row.measured ? gauge(bytes(row.bytes), row.max_bytes && row.bytes / row.max_bytes) : "?"), "number"],
	["Limit", ({ max_bytes }) => (max_bytes === null ? "None" : bytes(max_bytes)), "number"],
	["Eviction", ({ eviction }) => eviction],
	["Reads", ({ reads, not_local }) => (not_local ? marked("warn", "not local") : reads)],
	["Commands/s", (row) => about(row.commands_per_second), "number"],
	["CPU", ({ cpu_cores }) => `${(cpu_cores * 100).toFixed(1)}%`, "number"],
	["Errors/s", (row) => about(row.errors_per_second), "number"],
	["Proposer", ({ proposer }) => proposer ?? "–"],
	[
		"Owners",
		({ owners, hindered_owners }) =>
			owners.map((it, at) => [at > 0 && ", ", hindered_owners.includes(it) ? marked("bad", it) : it]),
	],
];

/** @param {Namespace} namespace */
function troubles({ name, full, grade, problem, not_local }) {
	return [
		problem && notice(toneOf(grade), `The namespace ${name} is ${grade}. `, message(problem)),
		full && notice("bad", `The namespace ${name} is full, and refuses writes. Delete keys, or raise its limit.`),
		not_local && notice("warn", `Reads of ${name} are not local at present, because ${not_local}.`),
	];
}

/** @param {WhoAmI} me */
export function namespacesPage(me) {
	return card(
		"Namespaces",
		"Busiest first. 100% CPU is one core",
		when(live("namespaces"), (answer) => list(answer, me)),
		commands(action("Add a namespace", "namespace", "add", "NAME")),
	);
}

export function ownNamespacePage() {
	return when(live("namespaces"), ({ namespaces }) =>
		namespaces.map((own) => [
			troubles(own),
			facts(
				FIGURES.map(([title, cell]) => [title, cell(own)]),
				"card.tiles",
			),
		]),
	);
}

/** By CPU as it is shown, then by commands. Idle namespaces keep their places. @param {Namespace[]} namespaces */
export function busiestFirst(namespaces) {
	const permille = (/** @type {Namespace} */ { cpu_cores }) => Math.round(cpu_cores * 1000);
	return namespaces.toSorted((a, b) => permille(b) - permille(a) || b.commands_per_second - a.commands_per_second);
}

/** @param {Routes["namespaces"]} answer @param {WhoAmI} me */
function list({ namespaces }, me) {
	if (namespaces.length === 0) return empty("namespaces", "No namespaces", "A namespace behaves like one Redis server.");
	const link = (/** @type {string} */ namespace) =>
		me.may.enter_namespaces ? h("a", { href: linkTo("keys", { list: "search", namespace }) }, name(namespace)) : name(namespace);
	const state = (/** @type {Namespace} */ { grade, full }) =>
		grade === "healthy" ? full && badge("bad", "Full") : stateBadge(grade);
	const worstFirst = namespaces.toSorted((a, b) => b.hindered_owners.length - a.hindered_owners.length);
	return [
		worstFirst.flatMap(troubles).filter(Boolean).slice(0, MOST_NOTICES),
		table(busiestFirst(namespaces), (row) => row.name, [["Namespace", (row) => [link(row.name), " ", state(row)]], ...FIGURES]),
	];
}
