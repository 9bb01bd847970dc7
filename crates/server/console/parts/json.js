// Values that are JSON, indented. Only white space changes: parsing would round large numbers and drop repeated fields.

import { h } from "../lib/dom.js";
import { linkWith, route } from "../lib/route.js";
import { visible } from "../lib/text.js";
import { tabs } from "./blocks.js";

const TOKENS = /"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g;
const MOST_INDENTS = 16;

/** @param {string} text */
function isJson(text) {
	try {
		return /^\s*[[{]/.test(text) && Boolean(JSON.parse(text));
	} catch {
		return false;
	}
}

/** @param {string} json */
function indented(json) {
	let depth = 0;
	const line = (/** @type {number} */ level) => `\n${"  ".repeat(Math.min(level, MOST_INDENTS))}`;
	return json.replace(TOKENS, (token) => {
		if (token === "{" || token === "[") return token + line(++depth);
		if (token === "}" || token === "]") return line(--depth) + token;
		if (token === ",") return token + line(depth);
		if (token === ":") return ": ";
		return token[0] === '"' ? token : token.replace(/\s/g, "");
	});
}

/** @param {string} text */
export function formatted(text) {
	return visible(!route().parameters.raw && isJson(text) ? indented(text) : text, "\n\t");
}

/** The choice of the view, if one of the values is JSON. @param {string[]} texts */
export function formatChoice(texts) {
	const current = !route().parameters.raw;
	const links = [
		{ title: "JSON", href: linkWith({ raw: null }), current },
		{ title: "Raw", href: linkWith({ raw: 1 }), current: !current },
	];
	return texts.some(isJson) && h("div.format", tabs("View", links));
}
