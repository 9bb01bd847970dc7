// The elements of a hash, set, sorted set, list or stream, as a table.

import { h } from "../lib/dom.js";
import { count, counted } from "../lib/format.js";
import { keyText, valueText, visible } from "../lib/text.js";
import { table } from "./blocks.js";

/** @import { CollectionPreview } from "../api" */

/** @type {Record<string, string>} */
const TYPE_NAMES = { string: "String", hash: "Hash", set: "Set", zset: "Sorted set", list: "List", stream: "Stream" };
const NOUNS = { hash: "field", set: "member", zset: "member", list: "element", stream: "entry" };

/** @param {string} type as `TYPE` answers it */
export function typeName(type) {
  return TYPE_NAMES[type] ?? type;
}

/**
 * An entry of a stream takes a row for each field.
 * @param {string} key @param {string | { member: string, score: number | string } | { id: string, fields: string[] }} element
 * @returns {{ key: string, text: string, score?: string, id?: string, field?: string }[]}
 */
function rowsOf(key, element) {
  if (typeof element === "string") return [{ key, text: element }];
  if ("member" in element) return [{ key, text: element.member, score: `${element.score}` }];
  const { id, fields } = element;
  return fields.flatMap((field, at) => (at % 2 === 0 ? { key: `${key} ${at}`, id, field, text: fields[at + 1] } : []));
}

/** The server sends only the first elements of a large collection. @param {CollectionPreview} collection */
export function collectionView(collection) {
  const { type, value, value_base64, length, element_cut } = collection;
  const shown = (/** @type {string} */ text) => h("bdi.name", text || '""');
  const name = (/** @type {string} */ text) => shown(value ? visible(text) : keyText(text));
  const content = (/** @type {string} */ text) => shown(value ? visible(text, "\n\t") : valueText(text, false));
  const elements = Object.entries(value ?? value_base64 ?? []);
  const rows = elements.flatMap(([key, element]) => rowsOf(key, element));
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
    stream: [
      ["Id", ({ id }) => id],
      ["Field", ({ field }) => name(field ?? "")],
      ["Value", ({ text }) => content(text), "wide"],
    ],
    list: [
      ["Index", ({ key }) => key],
      ["Element", ({ text }) => content(text), "wide"],
    ],
  };
  const all = counted(length, NOUNS[type], type === "stream" ? "entries" : undefined);
  if (length === 0) return [h("small", all)];
  if (rows.length === 0) return [h("small", `${all}, not shown here. Read them with a Redis client.`)];
  return [
    h(
      "div.elements",
      { tabindex: 0 },
      table(rows, ({ key }) => key, columns[type], { narrow: true }),
    ),
    h(
      "small",
      elements.length < length ? `The first ${count(elements.length)} of ${all}` : all,
      element_cut && "; one lacks its end",
    ),
  ];
}
