// Namespaces: which application uses how much?

import { h } from "../lib/dom.js";
import { about, bytes, count } from "../lib/format.js";
import { live } from "../lib/live.js";
import { linkTo } from "../lib/route.js";
import { card, empty, meter, name, table, when } from "../parts/blocks.js";
import { action, commands } from "../parts/command.js";

/** @import { Routes, WhoAmI } from "../api" */

/** @param {WhoAmI} me */
export function namespacesPage(me) {
  return card(
    "Namespaces",
    null,
    when(live("namespaces"), (answer) => list(answer, me)),
    commands(action("Add a namespace", "namespace", "add", "NAME")),
  );
}

/** @param {Routes["namespaces"]} answer @param {WhoAmI} me */
function list({ namespaces }, me) {
  if (namespaces.length === 0) return empty("namespaces", "No namespaces", "A namespace behaves like one Redis server.");
  const link = (/** @type {string} */ namespace) =>
    me.may.keys ? h("a", { href: linkTo("keys", { list: "search", namespace }) }, name(namespace)) : name(namespace);
  return table(namespaces, (row) => row.name, [
    ["Namespace", (row) => link(row.name), "wide"],
    ["Keys", ({ keys }) => count(keys), "number"],
    ["Size", (row) => h("span.gauge", bytes(row.bytes), row.max_bytes ? meter(row.bytes / row.max_bytes) : null), "number"],
    ["Limit", ({ max_bytes }) => (max_bytes === null ? "None" : bytes(max_bytes)), "number"],
    ["Eviction", ({ eviction }) => eviction],
    ["Commands/s", ({ commands_per_second }) => about(commands_per_second), "number"],
    ["Owners", ({ owners }) => owners.join(", ")],
  ]);
}
