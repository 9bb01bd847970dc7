// Keys by prefix: what takes the space?

import { h } from "../lib/dom.js";
import { bytes, count, counted, percent } from "../lib/format.js";
import { linkWith } from "../lib/route.js";
import { isBase64 } from "../lib/text.js";
import { gauge, keyName, notice, table } from "../parts/blocks.js";

const SHOWN = 100;

/** @param {import("./scan.js").Scan} scan */
export function prefixesView({ filter, prefixes, keys, matched, totalBytes, exact, progress, running }) {
	const rows = prefixes.slice(0, SHOWN);
	const unlisted = rows.reduce((left, row) => left - row.keys, matched - keys.length);
	const least = exact ? "" : "≥ ";
	return [
		h("div.toolbar.path", path(filter), h("strong", `${counted(matched, "key")}, ${bytes(totalBytes)}`)),
		progress < 1 && !running && notice("warn", `These numbers cover only ${percent(progress)} of the slots.`),
		unlisted > 0 && notice("plain", `Only the largest are listed. The total includes ${counted(unlisted, "more key")}.`),
		rows.length > 0 &&
			table(rows, (row) => row.base64, [
				["Prefix", ({ base64 }) => h("a.key-name", { href: linkWith({ prefix: base64 }) }, keyName(base64)), "wide"],
				["Keys", (row) => least + count(row.keys), "number"],
				["With expiry", (row) => percent(row.expiring / row.keys), "number"],
				["Size", (row) => gauge(least + bytes(row.bytes), row.bytes / (totalBytes || 1)), "number"],
			]),
	];
}

/** A link for each part of the prefix. @param {import("./scan.js").Filter} filter */
function path({ prefix = "", delimiter = ":" }) {
	const parts = (isBase64(prefix) ? atob(prefix) : "").split(delimiter);
	const ended = parts.map((part, at) => (at < parts.length - 1 ? part + delimiter : part)).filter(Boolean);
	const links = ended.map((part, at) =>
		h("a", { href: linkWith({ prefix: btoa(ended.slice(0, at + 1).join("")) }) }, keyName(btoa(part))),
	);
	return h("nav", { "aria-label": "Prefix" }, h("a", { href: linkWith({ prefix: null }) }, "All keys"), links);
}
