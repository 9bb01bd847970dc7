// A line chart of the cluster's traffic. The pointer or the arrow keys pick one moment in all charts.

import { h, redraw } from "../lib/dom.js";
import { time } from "../lib/format.js";

/** @import { Cluster, TrafficPoint } from "../api" */
/** @typedef {{ label: string, tone: string, value: (point: TrafficPoint) => number | null }} Series */

const SHORTEST_SPAN_MS = 60000;

/** The time of the picked point. @type {number | null} */
let picked = null;

/** @param {TrafficPoint | undefined} point */
function pick(point) {
	picked = point?.time_ms ?? null;
	redraw();
}

/** The smallest round number that is not below `value`. @param {number} value */
function roundUp(value) {
	const power = 10 ** Math.floor(Math.log10(value));
	return power * ([1, 2, 3, 4, 6, 8].find((factor) => factor * power >= value) ?? 10);
}

/** @param {string} title @param {Cluster} cluster @param {Series[]} sums @param {(value: number | null) => string} format */
export function chart(title, { traffic: { points, step_ms }, now_ms }, sums, format) {
	// A partial sum is a lower bound, and one of zero says nothing.
	/** @type {Series[]} */
	const series = sums.map((it) => ({ ...it, value: (point) => it.value(point) || (point.partial ? null : it.value(point)) }));
	const end = points.at(-1)?.time_ms ?? now_ms;
	const span = Math.max(SHORTEST_SPAN_MS, end - (points[0]?.time_ms ?? end));
	const values = series.flatMap(({ value }) => points.flatMap((point) => value(point) ?? []));
	const top = roundUp(Math.max(1, ...values));
	const x = (/** @type {number} */ ms) => (100 - ((end - ms) / span) * 100).toFixed(2);
	const at = points.findIndex((point) => point.time_ms === picked);
	const shown = points.at(at);
	const gaps = points.flatMap(({ partial, time_ms }) =>
		partial ? `M${x(Math.max(end - span, time_ms - step_ms / 2))} 0V100H${x(Math.min(end, time_ms + step_ms / 2))}V0z` : [],
	);

	/** A line is broken where a point or its value is missing. @param {Series} series */
	const line = ({ tone, value }) => {
		/** @type {TrafficPoint[][]} */
		const runs = [];
		points.forEach((point, index) => {
			if (value(point) === null) return;
			const last = points[index - 1];
			if (!last || value(last) === null || point.time_ms - last.time_ms > 2 * step_ms) runs.push([]);
			runs.at(-1)?.push(point);
		});
		const place = (/** @type {TrafficPoint} */ point) =>
			`${x(point.time_ms)} ${(100 - ((value(point) ?? 0) / top) * 100).toFixed(1)}`;
		const strokes = runs.map((run) => `M${run.map(place).join("L")}h0`);
		const areas = strokes.map((stroke, index) => `${stroke}V100H${x(runs[index][0].time_ms)}z`);
		return h("g", { class: tone }, h("path.area", { d: areas.join("") }), h("path.line", { d: strokes.join("") }));
	};

	/** @param {PointerEvent} event */
	const onpointermove = (event) => {
		const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
		const ms = end - ((box.right - event.clientX) / box.width) * span;
		pick(points.find((point) => point.time_ms >= ms - step_ms / 2));
	};
	/** @param {KeyboardEvent} event */
	const onkeydown = (event) => {
		if (event.key === "ArrowLeft") pick(points.at(at === 0 ? 0 : at - 1));
		if (event.key === "ArrowRight" && at >= 0) pick(points[at + 1]);
	};
	const unpick = () => pick(undefined);

	const figure = (/** @type {Series} */ { label, tone, value }) =>
		h("div", { class: tone }, h("strong", format(shown ? value(shown) : null)), h("span.key", label));
	const plot = h(
		"svg",
		{ viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
		h("path.grid", { d: "M0 0H100M0 50H100M0 100H100" }),
		gaps.length > 0 && h("path.gap", { d: gaps.join("") }),
		series.map(line),
		shown && at >= 0 && h("path.cursor", { d: `M${x(shown.time_ms)} 0V100` }),
	);
	const listeners = { onpointermove, onkeydown, onpointerleave: unpick, onblur: unpick };
	return h(
		"section.card.chart",
		{ "aria-label": title },
		h("header", h("h2", title), shown && at >= 0 && h("div.aside", time(shown.time_ms))),
		h("div.figures", series.map(figure)),
		h(
			"div.scale",
			{ "aria-hidden": "true" },
			values.length > 0 && [top, top / 2, 0].map((value) => h("span", value ? format(value) : "0")),
		),
		h("div.plot", { tabindex: 0, role: "group", "aria-label": `${title}: arrow keys pick a time`, ...listeners }, plot),
		h("div.times", h("span", time(end - span)), h("span", time(end))),
		gaps.length > 0 && h("small", "Grey: a server's part is missing"),
	);
}
