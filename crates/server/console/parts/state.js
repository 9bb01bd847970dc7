// States of servers and of the cluster. Each has a word and a shape beside its colour.

import { h } from "../lib/dom.js";
import { linkTo } from "../lib/route.js";
import { icon } from "./icons.js";

/** @import { Child } from "../lib/dom.js" */
/** @typedef {"good" | "warn" | "bad" | "busy" | "plain"} Tone */

/** @type {Record<string, Tone>} */
const TONES = {
	healthy: "good",
	degraded: "warn",
	unavailable: "bad",
	live: "good",
	joining: "busy",
	leaving: "busy",
	stale: "warn",
	suspected: "warn",
	unreachable: "warn",
	down: "bad",
	done: "good",
	"hung disk": "bad",
	"full disk": "bad",
	"packet loss": "warn",
	"wrong clock": "warn",
	"catching up": "warn",
};

/** @param {string} state */
export function toneOf(state) {
	return TONES[state] ?? "plain";
}

/** Whether requests go around a server in this state. @param {string} state */
export function isAway(state) {
	return state === "down" || state === "suspected";
}

/** @param {string} word */
export function capitalised(word) {
	return word.charAt(0).toUpperCase() + word.slice(1);
}

/** @param {Tone} tone @param {Child} text */
export function badge(tone, text) {
	return h(`span.badge.${tone}`, icon(tone), text);
}

/** @param {string} state */
export function stateBadge(state) {
	return badge(toneOf(state), capitalised(state));
}

/** Text with the shape of its tone in front. @param {Tone} tone @param {Child} text */
export function marked(tone, text) {
	return h(`span.marked.${tone}`, icon(tone), h("span", text));
}

/** @param {{ role: string | null, namespace: string | null }} user */
export function roleText({ role, namespace }) {
	return `${role ?? "own rules"}${namespace ? ` in ${namespace}` : ""}`;
}

/** @param {string} name */
export function serverLink(name) {
	return h("a.server", { key: name, href: linkTo("servers", { server: name }) }, name);
}
