// The elements of a hash, set, sorted set or list, as a table.

import { h } from "../lib/dom.js";
import { count, counted } from "../lib/format.js";
import { keyText, valueText, visible } from "../lib/text.js";
import { table } from "./blocks.js";

/** @import { CollectionPreview } from "../api" */

/** @type {Record<string, string>} */
const TYPE_NAMES = { string: "String", hash: "Hash", set: "Set", zset: "Sorted set", list: "List" };
const NOUNS = { hash: "field", set: "member", zset: "member", list: "element" };

/** @param {string} type as `TYPE` answers it */
export function typeName(type) {
  return TYPE_NAMES[type] ?? type;
}

/** The server sends only the first elements of a large collection. @param {CollectionPreview} collection */
export function collectionView(collection) {
  const { type, value, value_base64, length, element_cut } = collection;
  const shown = (/** @type {string} */ text) => h("bdi.name", text || '""');
  const name = (/** @type {string} */ text) => shown(value ? visible(text) : keyText(text));
  const content = (/** @type {string} */ text) => shown(value ? visible(text, "\n\t") : valueText(text, false));
  const rows = Object.entries(value ?? value_base64 ?? []).map(([key, element]) =>
    typeof element === "string" ? { key, text: element, score: "" } : { key, text: element.member, score: `${element.score}` },
  );
  /** @type {Record<typeof type, Parameters<typeof table<(typeof rows)[number]>>[2]>} */
  const columns = {
    hash: [
      ["Field", ({ key }) => name(key)],
      ["Value", ({ text }) => content(text), "wide"],
    ],
    set: [["Member", ({ text }) => content(text), "wide"]],
    zset: [
      ["Member", ({ text }) => content(text), "wide"],
      ["Score", ({ score }) => score, "number"],
    ],
    list: [
      ["Index", ({ key }) => key],
      ["Element", ({ text }) => content(text), "wide"],
    ],
  };
  const all = counted(length, NOUNS[type]);
  if (rows.length === 0) return [h("small", `${all}, not shown here. Read them with a Redis client.`)];
  return [
    h(
      "div.elements",
      { tabindex: 0 },
      table(rows, ({ key }) => key, columns[type], { narrow: true }),
    ),
    h("small", rows.length < length ? `The first ${count(rows.length)} of ${all}` : all, element_cut && "; one lacks its end"),
  ];
}
