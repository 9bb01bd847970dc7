// Namespaces: which team loads the cluster?

import { h } from "../lib/dom.js";
import { about, bytes, count } from "../lib/format.js";
import { live } from "../lib/live.js";
import { linkTo } from "../lib/route.js";
import { card, empty, facts, meter, name, notice, table, when } from "../parts/blocks.js";
import { action, commands } from "../parts/command.js";
import { badge } from "../parts/state.js";

/** @import { Routes, WhoAmI } from "../api" */
/** @import { Child } from "../lib/dom.js" */
/** @typedef {Routes["namespaces"]["namespaces"][number]} Namespace */

/** @type {[title: string, cell: (row: Namespace) => Child, kind?: "number"][]} */
const FIGURES = [
  ["Keys", ({ keys }) => count(keys), "number"],
  ["Size", (row) => h("span.gauge", bytes(row.bytes), row.max_bytes ? meter(row.bytes / row.max_bytes) : null), "number"],
  ["Limit", ({ max_bytes }) => (max_bytes === null ? "None" : bytes(max_bytes)), "number"],
  ["Eviction", ({ eviction }) => eviction],
  ["Commands/s", (row) => about(row.commands_per_second), "number"],
  ["CPU", ({ cpu_cores }) => `${(cpu_cores * 100).toFixed(1)}%`, "number"],
  ["Errors/s", (row) => about(row.errors_per_second), "number"],
  ["Proposer", ({ proposer }) => proposer ?? "–"],
  ["Owners", ({ owners }) => owners.join(", ")],
];

/** @param {WhoAmI} me */
export function namespacesPage(me) {
  return card(
    "Namespaces",
    "Busiest first. 100% CPU is one core",
    when(live("namespaces"), (answer) => list(answer, me)),
    me.may.enter_namespaces && commands(action("Add a namespace", "namespace", "add", "NAME")),
  );
}

export function ownNamespacePage() {
  return when(live("namespaces"), ({ namespaces }) =>
    namespaces.map((own) => [
      own.full && notice("bad", "The namespace is full, and refuses writes. Delete keys, or ask for a higher limit."),
      facts(
        FIGURES.map(([title, cell]) => [title, cell(own)]),
        "card.tiles",
      ),
    ]),
  );
}

/** Whole percents count, so that idle namespaces keep their places. @param {Namespace[]} namespaces */
export function busiestFirst(namespaces) {
  return namespaces.toSorted((a, b) => Math.round(b.cpu_cores * 100) - Math.round(a.cpu_cores * 100));
}

/** @param {Routes["namespaces"]} answer @param {WhoAmI} me */
function list({ namespaces }, me) {
  if (namespaces.length === 0) return empty("namespaces", "No namespaces", "A namespace behaves like one Redis server.");
  const link = (/** @type {string} */ namespace) =>
    me.may.enter_namespaces ? h("a", { href: linkTo("keys", { list: "search", namespace }) }, name(namespace)) : name(namespace);
  return table(busiestFirst(namespaces), (row) => row.name, [
    ["Namespace", (row) => [link(row.name), row.full && [" ", badge("bad", "Full")]], "wide"],
    ...FIGURES,
  ]);
}
