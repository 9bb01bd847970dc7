// A collection page by page, and the consumer groups of a stream.

import { h, redraw } from "../lib/dom.js";
import { count, counted } from "../lib/format.js";
import { get } from "../lib/http.js";
import { source } from "../lib/live.js";
import { valueText } from "../lib/text.js";
import { message, name, notice, table, when } from "../parts/blocks.js";
import { collectionView, elementTable, lengthText } from "../parts/collection.js";

/** @import { CollectionPreview, ElementPage, ElementString } from "../api" */

/** For each read of a key: the pages up to the present one, and the last that has arrived.
 * @type {WeakMap<object, { id: number, pages: { cursor?: string, before: number }[], last?: ElementPage & { before: number } }>} */
const trails = new WeakMap();
let reads = 0;

/** @param {CollectionPreview} preview @param {import("../lib/http.js").Query} key */
export function pagedView(preview, key) {
	const trail = trails.get(preview) ?? { id: reads++, pages: [{ before: 0 }] };
	trails.set(preview, trail);
	const { cursor, before } = trail.pages[trail.pages.length - 1];
	const asked = source(`page ${trail.id} ${cursor}`, () => get("keys/elements", { ...key, cursor }), false);
	if (asked.data) trail.last = { ...asked.data, before };
	const [page, failure] = [trail.last, asked.failure && notice("warn", message(asked.failure.message))];
	if (!page) return failure ? [failure, collectionView(preview)] : when(asked, () => null);
	if (page.type !== preview.type) return notice("warn", "The key was replaced or deleted. Read it again.");
	const elements = page.elements.map(({ position, strings, cut }) => ({
		position,
		strings: [...strings.map(text), ...(cut ? ["…", "…"] : [])],
	}));
	const [end, next] = [page.before + elements.length, asked.data?.cursor];
	// A button that is `disabled` would lose the focus.
	const button = (/** @type {string} */ label, /** @type {typeof trail.pages} */ pages) => {
		const onclick = () => {
			if (pages.length > 0) trail.pages = pages;
			redraw();
		};
		return h("button", { type: "button", "aria-disabled": pages.length === 0 && "true", onclick }, label);
	};
	return [
		failure,
		elementTable(preview.type, elements, page.before),
		h(
			"div.pager",
			h(
				"span.quiet",
				{ role: "status" },
				end > page.before && `${count(page.before + 1)}–${count(end)} of `,
				lengthText(preview.type, page.length),
			),
			button("Previous", trail.pages.slice(0, -1)),
			button("Next", next ? [...trail.pages, { cursor: next, before: end }] : []),
		),
		groups(page),
	];
}

/** @param {ElementString} string */
function text({ base64, cut }) {
	return valueText(base64, cut) + (cut ? "…" : "");
}

/** @param {ElementPage} page */
function groups({ groups, group_count }) {
	if (!groups || !group_count) return null;
	return h(
		"div.groups",
		h("header", h("h3", groups.length < group_count && `${groups.length} of `, counted(group_count, "consumer group"))),
		table(groups, (group) => groups.indexOf(group), [
			["Group", (group) => name(text(group.name)), "wide"],
			["Consumers", ({ consumers }) => count(consumers), "number"],
			["Pending", ({ pending }) => count(pending), "number"],
			["Lag", ({ lag }) => (lag === null ? "–" : count(lag)), "number"],
			["Last delivered", (group) => group.last_delivered_id],
		]),
	);
}
