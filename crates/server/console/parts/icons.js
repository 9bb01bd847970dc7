// Icons: strokes on a grid of 20 by 20.

import { h } from "../lib/dom.js";

const CIRCLE = "M10 2.5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 1 0 0-15";

const PATHS = {
	good: `${CIRCLE}M6.8 10.2l2.2 2.2 4.2-4.6`,
	warn: "M10 3l7.8 13.5H2.2zM10 8.2v3.6M10 14.1v.1",
	bad: "M7 2.5h6L17.5 7v6L13 17.5H7L2.5 13V7zM7.5 7.5l5 5M12.5 7.5l-5 5",
	busy: "M16.5 10a6.5 6.5 0 1 1-2.2-4.9M15 2v3.6h-3.6",
	plain: `${CIRCLE}M10 9.5v4M10 6.6v.1`,
	overview: "M3 3h5.5v7H3zM11.5 3H17v4h-5.5zM11.5 10H17v7h-5.5zM3 13h5.5v4H3z",
	servers: "M3 3.5h14V9H3zM3 11h14v5.5H3zM6 6.2h.1M6 13.8h.1",
	ring: `${CIRCLE}M10 6.5a3.5 3.5 0 1 0 0 7a3.5 3.5 0 1 0 0-7v-4M13 11.8l3.5 2M7 11.8l-3.5 2`,
	keys: "M6.5 10a3.5 3.5 0 1 0 0 7a3.5 3.5 0 1 0 0-7M9 11l7.5-7.5M14 6l2.5 2.5M11.8 8.2l1.7 1.7",
	namespaces: "M10 3l7.5 3.5L10 10 2.5 6.5zM2.5 10L10 13.5l7.5-3.5M2.5 13.5L10 17l7.5-3.5",
	access: "M10 2.5L16.5 5v5c0 3.6-2.8 6.3-6.5 7.5C6.3 16.3 3.5 13.6 3.5 10V5zM10 8v3.5",
	lock: "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3",
	search: "M9 3.5a5.5 5.5 0 1 0 0 11a5.5 5.5 0 1 0 0-11M13 13l4 4",
	copy: "M7.5 7.5h9v9h-9zM12.5 4.5v-1h-9v9h1",
	light:
		"M10 7a3 3 0 1 0 0 6a3 3 0 1 0 0-6M10 2v2M10 16v2M2 10h2M16 10h2M4.3 4.3l1.4 1.4M14.3 14.3l1.4 1.4M4.3 15.7l1.4-1.4M14.3 5.7l1.4-1.4",
	dark: "M16.5 11.5A7 7 0 1 1 8.5 3.2a5.8 5.8 0 0 0 8 8.3z",
	pause: "M7 4.5v11M13 4.5v11",
	play: "M6.5 4l9 6-9 6z",
	leave: "M8 3.5H4v13h4M8.5 10H17M14 7l3 3-3 3",
	back: "M16 10H4M9 5l-5 5 5 5",
};

/** @typedef {keyof typeof PATHS} Icon */

/** @param {Icon} name */
export function icon(name) {
	return h("svg.icon", { viewBox: "0 0 20 20", "aria-hidden": "true" }, h("path", { d: PATHS[name] }));
}
