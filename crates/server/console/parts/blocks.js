// What pages are made of: cards, tables, tabs, and the states of data that is not there.

import { h } from "../lib/dom.js";
import { sentence, time } from "../lib/format.js";
import { isOutdated, live } from "../lib/live.js";
import { keyText, visible } from "../lib/text.js";
import { icon } from "./icons.js";

/** @import { Child, Children } from "../lib/dom.js" */
/** @import { Failure } from "../lib/http.js" */
/** @import { Live } from "../lib/live.js" */
/** @import { Icon } from "./icons.js" */
/** @import { Tone } from "./state.js" */

/** @param {string} title @param {Child} aside @param {Children} body */
export function card(title, aside, ...body) {
	return h("section.card", { "aria-label": title }, h("header", h("h2", title), aside && h("div.aside", aside)), body);
}

/** A name that a user has chosen. @param {string | null} text */
export function name(text) {
	return text ? h("bdi.name", visible(text)) : h("span.quiet", "–");
}

/** @param {string} base64 */
export function keyName(base64) {
	return h("bdi.name", keyText(base64));
}

/** A message of the server, which puts commands between backticks. @param {string} text */
export function message(text) {
	const parts = visible(sentence(text), "\\").split("`");
	return parts.map((part, at) => (at % 2 === 1 ? h("code", part) : part));
}

/** @param {Tone} tone @param {Children} text */
export function notice(tone, ...text) {
	return h(`div.notice.${tone}`, icon(tone), h("div", text));
}

/** @param {Icon} shape @param {string} title @param {Children} text */
export function empty(shape, title, ...text) {
	return h("div.empty", icon(shape), h("h3", title), h("p", text));
}

/** @param {Children} text */
export function forbidden(...text) {
	return empty("lock", "Not allowed for this user", text);
}

/** @param {Failure} failure */
export function failed(failure) {
	return failure.status === 403 ? forbidden(message(failure.message)) : empty("warn", "No data", message(failure.message));
}

/**
 * The view of data, or what stands for data that is not there.
 * @template T
 * @param {Live<T>} source @param {(data: T) => Child} view @returns {Child}
 */
export function when(source, view) {
	const { data, failure } = source;
	// The shell has a banner for a server that does not answer at all.
	if (data) return [isOutdated(source) && !live("session").failure && outdatedMark(source), view(data)];
	return failure ? failed(failure) : h("div.loading", { role: "status", "aria-label": "Loading" }, h("i"), h("i"), h("i"));
}

/** The style sheet greys what follows the mark. @param {Live<unknown>} source */
function outdatedMark({ failure, answeredAt }) {
	const text = h("div", `Not up to date: this is from ${time(answeredAt)}. `, failure && message(failure.message));
	return h("div.notice.warn.outdated", icon("warn"), text);
}

/** A bar for a share from 0 to 1. It repeats a number that stands beside it. @param {number} share */
export function meter(share, tone = "busy") {
	return h(`span.meter.${tone}`, { "--share": Math.min(1, share).toFixed(3), "aria-hidden": "true" });
}

/** A number with its bar. @param {string} text @param {number | null} share @param {Tone} [tone] */
export function gauge(text, share, tone) {
	return h("span.gauge", text, share !== null && meter(share, tone));
}

/** @param {[label: string, value: Child][]} pairs */
export function facts(pairs, style = "facts") {
	return h(
		`dl.${style}`,
		pairs.map(([label, value]) => h("div", h("dt", label), h("dd", value))),
	);
}

/** @param {string} label @param {{ title: string, href: string, current: boolean }[]} links */
export function tabs(label, links) {
	const tab = links.map(({ title, href, current }) => h("a", { href, "aria-current": current && "page" }, title));
	return h("nav.tabs", { "aria-label": label }, tab);
}

/** @param {string} label @param {string[][]} options value and text @param {Record<string, string | ((event: never) => void)>} attributes */
export function select(label, options, attributes) {
	return h(
		"label.field",
		h("span", label),
		h(
			"select",
			attributes,
			options.map(([value, text]) => h("option", { value }, text)),
		),
	);
}

/**
 * A table whose first column names the row. On a phone each row becomes a block, unless the table is `narrow`.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string | number} key
 * @param {[title: string, cell: (row: T) => Child, kind?: "number" | "wide"][]} columns
 * @param {{ narrow?: boolean, rowClass?: (row: T) => string | false }} options
 */
export function table(rows, key, columns, { narrow, rowClass } = {}) {
	const head = columns.map(([title, , kind]) => h("th", { scope: "col", class: kind }, title));
	const cells = (/** @type {T} */ row) =>
		columns.map(([title, cell, kind], at) =>
			h(at === 0 ? "th" : "td", { scope: at === 0 && "row", class: kind, "data-title": title }, cell(row)),
		);
	const body = rows.map((row) => h("tr", { key: key(row), class: rowClass?.(row) }, cells(row)));
	return h("div.scroll", h("table", { class: !narrow && "stacks" }, h("thead", h("tr", head)), h("tbody", body)));
}
