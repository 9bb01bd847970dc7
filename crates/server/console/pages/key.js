// One key: its values side by side, and what each owner holds.

import { h } from "../lib/dom.js";
import { bytes, count, counted, duration, time } from "../lib/format.js";
import { Failure, get } from "../lib/http.js";
import { reload, source } from "../lib/live.js";
import { linkWith } from "../lib/route.js";
import { fromBase64, isArgument, isBase64, valueText } from "../lib/text.js";
import { card, empty, facts, keyName, message, name, notice, table, when } from "../parts/blocks.js";
import { collectionView, typeName } from "../parts/collection.js";
import { command, commands, connection, shellLine } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { formatChoice, formatted } from "../parts/json.js";
import { badge } from "../parts/state.js";
import { pagedView } from "./elements.js";

/** @import { KeyCopy, KeyDetail, KeyLock, StringPreview } from "../api" */

const VALUE_BYTES = 65536;
const PAGE = 50;

/** @param {string} base64 the name, from the URL @param {string} db @param {string} [namespace] */
export function keyDetails(base64, db, namespace) {
	const id = `key ${db} ${base64} ${namespace ?? ""}`;
	const load = async () => {
		if (!isBase64(base64)) throw new Failure(400, "the link names no key");
		return get("keys/key", { key: fromBase64(base64), db, namespace, value_bytes: VALUE_BYTES });
	};
	const back = h("a.back", { href: linkWith({ key: null, in: null }) }, icon("back"), "Back to the list");
	// Not on a timer: a read repairs the copies, and would hide what the user came to see.
	const again = h("button", { type: "button", onclick: () => reload(id) }, "Read again");
	return [h("div.toolbar", back, again), when(source(id, load, false), (key) => view(key, namespace))];
}

/** @param {KeyDetail} key @param {string} [namespace] */
function view(key, namespace) {
	const { values, owners } = key;
	return [
		card(
			"Key",
			values.length > 1 && badge("warn", `${values.length} siblings`),
			h("p.key-title", keyName(key.base64)),
			facts([
				["Keyspace", namespace ? name(namespace) : "Sharded"],
				["Database", key.db],
				["Slot", key.slot],
				["Size", bytes(values.reduce((sum, value) => sum + value.bytes, 0))],
			]),
			key.read_error && notice("bad", "The read has failed, so these values may be old. ", message(key.read_error)),
			key.lock && lockNotice(key.lock),
			values.length > 1 &&
				notice("warn", "These values were written concurrently. Merge them, and write the result with the key's context."),
			values.length === 0
				? !key.read_error &&
						empty("search", "No value", `The key was deleted or has expired${key.tombstone ? "" : ", if it ever existed"}.`)
				: h(
						"div.values",
						values.map((value) => valueView(value, key, namespace)),
					),
			actions(key, namespace),
		),
		owners && card("Copies", "What each owner held before this read", copies(owners)),
	];
}

/** @param {KeyLock} lock */
function lockNotice({ transaction, age_ms, primary_slot, primary_owners }) {
	const began = `, which began ${duration(age_ms)} ago, has locked the key. `;
	const needs = `It needs a majority of ${primary_owners.join(" ")}, the owners of slot ${primary_slot}.`;
	return notice("warn", "Transaction ", h("code", transaction), began, needs);
}

/** @param {KeyDetail["values"][number]} value @param {KeyDetail} key @param {string} [namespace] */
function valueView(value, { values, base64, db, lock }, namespace) {
	const hasSiblings = values.length > 1;
	const title = hasSiblings ? `Sibling ${values.indexOf(value) + 1}` : lock ? "Value before the lock" : "Value";
	const mark = value.type === "string" ? "GET returns this" : "Commands use this";
	return h(
		"article",
		{ key: value.dot },
		h("header", h("h3", title), hasSiblings && value.returned_by_get && badge("plain", mark)),
		value.type === "string"
			? stringView(value)
			: !lock && value.returned_by_get && (value.cut || value.length > PAGE || value.type === "stream")
				? pagedView(value, { key: fromBase64(base64), db, namespace })
				: collectionView(value),
		facts([
			["Type", typeName(value.type)],
			["Written", time(Number.parseInt(value.time, 10))],
			["Size", bytes(value.bytes)],
			["Expires in", value.ttl_ms === null ? "Never" : duration(value.ttl_ms)],
			["Version", h("code", value.dot)],
		]),
	);
}

/** @param {StringPreview} value */
function stringView(value) {
	const text = valueText(value.base64, value.cut);
	return [
		formatChoice([text]),
		h("pre", { tabindex: 0 }, formatted(text)),
		value.cut && h("small", `The first ${count(fromBase64(value.base64).length)} of ${counted(value.bytes, "byte")}`),
	];
}

/** @param {KeyCopy[]} owners */
function copies(owners) {
	const digests = new Set(owners.filter(({ answered }) => answered).map(({ digest }) => digest));
	const state = (/** @type {KeyCopy} */ { answered }) =>
		!answered ? badge("bad", "No answer") : digests.size === 1 ? badge("good", "Same") : badge("warn", "Copies differ");
	const held = (/** @type {KeyCopy} */ { answered, tombstone, versions }) =>
		versions.map(({ dot }) => dot).join(" ") || (!answered ? "–" : tombstone ? "A tombstone" : "Nothing");
	return table(owners, ({ member }) => member, [
		["Owner", ({ member }) => member],
		["State", state],
		["Versions", held, "wide"],
		["Digest", ({ digest }) => h("code", digest?.slice(0, 12) ?? "–")],
	]);
}

/** @param {KeyDetail} key @param {string} [namespace] */
function actions({ base64, db, context, may_write, owners, values }, namespace) {
	const name = valueText(base64);
	if (!isArgument(name)) return null;
	const place = [...(namespace ? [`--namespace=${namespace}`] : []), ...(db ? [`--db=${db}`] : [])];
	const line = (/** @type {string[]} */ ...words) => shellLine(["clockwise", ...words, ...place, ...connection(), "--", name]);
	// `get` prints no elements of a large collection.
	const pattern = `--match=${name.replace(/[*?[\]\\]/g, "\\$&")}`;
	const whole = values.some((it) => it.type !== "string" && it.cut)
		? shellLine(["clockwise", "export", pattern, ...new Set([...place, `--db=${db}`]), ...connection()])
		: line("get");
	return commands(
		values.some((it) => it.cut || (it.type !== "string" && it.length > PAGE)) && command("Show all of it", whole),
		owners ? command("Show its copies", line("explain")) : command("Read it", line("get")),
		values.length > 1 &&
			may_write &&
			context &&
			command("Replace the siblings with the contents of a file", `${line("put", `--context=${context}`)} < FILE`),
	);
}
