// The elements of a hash, set, sorted set, list or stream, as a table.

import { h } from "../lib/dom.js";
import { count, counted } from "../lib/format.js";
import { valueText, visible } from "../lib/text.js";
import { table } from "./blocks.js";
import { formatChoice, formatted } from "./json.js";

/** @import { CollectionPreview } from "../api" */

/** @type {Record<string, string>} */
const TYPE_NAMES = { string: "String", hash: "Hash", set: "Set", zset: "Sorted set", list: "List", stream: "Stream" };
const NOUNS = { hash: "field", set: "member", zset: "member", list: "element", stream: "entry" };

/** @param {string} type as `TYPE` answers it */
export function typeName(type) {
	return TYPE_NAMES[type] ?? type;
}

/** @param {CollectionPreview["type"]} type @param {number} length */
export function lengthText(type, length) {
	return counted(length, NOUNS[type], type === "stream" ? "entries" : undefined);
}

/**
 * An entry of a stream takes a row for each field. Another `key` scrolls to the top.
 * @param {CollectionPreview["type"]} type @param {{ position: string | null, strings: string[] }[]} elements
 */
export function elementTable(type, elements, key = 0) {
	const rows = elements.flatMap(({ position, strings }, row) =>
		strings.flatMap((field, at) =>
			at % 2 ? [] : { key: `${row} ${at}`, position: at === 0 && position, field, text: strings[at + 1] ?? field },
		),
	);
	/** @typedef {(typeof rows)[number]} Row */
	const position = (/** @type {Row} */ row) => row.position;
	const field = (/** @type {Row} */ row) => h("bdi.name", visible(row.field) || '""');
	const content = (/** @type {Row} */ row) => h("bdi.name", formatted(row.text) || '""');
	/** @type {Record<typeof type, Parameters<typeof table<Row>>[2]>} */
	const columns = {
		hash: [
			["Field", field],
			["Value", content, "wide"],
		],
		set: [["Member", content, "wide"]],
		zset: [
			["Member", content, "wide"],
			["Score", position, "number"],
		],
		stream: [
			["Id", position],
			["Field", field],
			["Value", content, "wide"],
		],
		list: [
			["Index", position],
			["Element", content, "wide"],
		],
	};
	const all = table(rows, (row) => row.key, columns[type], { narrow: true });
	return rows.length > 0 && [formatChoice(rows.map(({ text }) => text)), h(`div.elements.${type}`, { key, tabindex: 0 }, all)];
}

/** The first elements, which come with the key. @param {CollectionPreview} collection */
export function collectionView({ type, value, value_base64, length, element_cut }) {
	const elements = Object.entries(value ?? value_base64 ?? []).map(([key, it]) => {
		const strings = type === "hash" ? [key, it] : (it.fields ?? [it.member ?? it]);
		const text = (/** @type {string} */ string) => (value ? string : valueText(string));
		return { position: `${it.id ?? it.score ?? key}`, strings: strings.map(text) };
	});
	const part = elements.length < length && `The first ${count(elements.length)} of `;
	return [elementTable(type, elements), h("small", part, lengthText(type, length), element_cut && "; one lacks its end")];
}
