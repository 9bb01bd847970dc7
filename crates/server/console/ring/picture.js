// The ring as a picture. From the centre: hints and moving slots as arrows, the servers, a track for each copy, and the health.

import { h } from "../lib/dom.js";
import { about, count, counted, percent } from "../lib/format.js";
import { get } from "../lib/http.js";
import { source } from "../lib/live.js";
import { linkTo } from "../lib/route.js";
import { icon } from "../parts/icons.js";
import { isAway, toneOf } from "../parts/state.js";
import { arc, point, sectors, sorted, track } from "./geometry.js";

/** @import { Change, Ring } from "../api" */
/** @import { Live } from "../lib/live.js" */
/** @import { Sector } from "./geometry.js" */
/** @typedef {Ring & { sectors: Sector[] }} PlacedRing */
/** @typedef {{ from: string, to: string, amount: number, kind: "held" | "delivered" | "moving" }} Flow */

/** More colours than this cannot be told apart. */
const COLOURS = 8;
const OUTER = 274;
const HEALTH = ["whole", "short", "no-quorum"];
const MOST_FLOWS = 60;
const MOST_LABELS = 6;

/** The layout is large, so it is fetched once for each epoch. @returns {Live<PlacedRing>} */
export function liveRing() {
	return source("ring", async (/** @type {PlacedRing | null} */ last) => {
		const shares = (/** @type {Ring} */ { epoch, members }) => `${epoch} ${sorted(members).map(({ slots }) => slots)}`;
		let ring = await get("ring", { epoch: last?.layout ? last.epoch : null });
		// A new cluster at the same address may have the same epoch.
		if (last && !ring.layout && shares(ring) !== shares(last)) ring = await get("ring");
		const layout = ring.layout ?? (ring.epoch === last?.epoch ? last.layout : null);
		const members = sorted(ring.members);
		return { ...ring, layout, members, sectors: layout ? sectors(members, layout, ring.health) : [] };
	});
}

/** The copies of each slot. With few servers these are fewer than the layout asks for. @param {Ring} ring */
export function copiesOf({ layout }) {
	return layout?.groups[0].owners.length ?? 1;
}

/** The class that gives a server its colour. @param {Ring} ring @param {string} name */
export function colour({ members }, name) {
	const at = members.findIndex((member) => member.name === name);
	return members.length > COLOURS ? "colour-0" : `colour-${at}`;
}

/** @param {PlacedRing} ring @param {Change["change"] | undefined} change @param {string} [chosen] the server to highlight */
export function picture(ring, change, chosen) {
	const { members, slots } = ring;
	const inner = Math.max(members.length > 12 ? 226 : 202, OUTER - 30 * copiesOf(ring));
	const size = Math.min(27, (2.3 * inner) / members.length);
	const radius = inner - size - 9;
	const places = new Map(ring.sectors.map(({ member, from, to }) => [member.name, point((from + to) / 2, radius)]));
	const all = flows(ring).filter(
		({ from, to }) => places.has(from) && places.has(to) && (!chosen || from === chosen || to === chosen),
	);
	const shown = all.sort((a, b) => b.amount - a.amount).slice(0, MOST_FLOWS);
	const arrows = shown.map((flow) => arrow(flow, places, size, flow.amount / shown[0].amount));
	const away = members.filter(({ state }) => isAway(state)).map(({ name, state }) => `, ${name} is ${state}`);
	// Nobody reports which slots of a server are behind.
	const isBehind = (/** @type {string} */ name) => members.some((it) => it.name === name && it.flaw === "catching up");
	/** @type {Parameters<typeof track>[2]} */
	const healthOf = ({ health, group }) => (!health && group.owners.some(isBehind) ? "behind" : HEALTH[health]);
	const label = `Ring of ${counted(members.length, "server")}${away.join("")}. ${count(slots.whole)} of ${count(slots.total)} slots are whole.`;
	return h(
		"svg.ring",
		{ viewBox: "-300 -300 600 600", role: "group", "aria-label": label, class: members.length > COLOURS && "many" },
		h(
			"defs",
			h(
				"pattern",
				{ id: "hatch", width: 7, height: 7, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" },
				h("rect", { width: 7, height: 7 }),
				h("path", { d: "M3.5 0v7" }),
			),
		),
		h("g", copies(ring, inner, chosen)),
		h(
			"g",
			ring.sectors.map((sector) => sector.pieces.length === 0 && emptySector(ring, sector, inner, change)),
		),
		h(
			"g",
			track(ring.sectors, OUTER + 14, healthOf).map(([key, d]) => h(`path.health.${key}`, { key, d })),
		),
		h(
			"g",
			arrows.map(({ line }) => line),
		),
		arrows.length <= MOST_LABELS &&
			h(
				"g",
				arrows.map(({ label }) => label),
			),
		arrows.length === 0 && centre(ring, chosen),
		h(
			"g",
			members.map((member) => node(ring, member, places.get(member.name) ?? [0, 0], size, chosen)),
		),
	);
}

/** The copies of a server that is away are hatched, with a line in the colour of the stand-in.
 * @param {PlacedRing} ring @param {number} inner @param {string} [chosen] */
function copies(ring, inner, chosen) {
	const away = new Set(ring.members.filter(({ state }) => isAway(state)).map(({ name }) => name));
	const tracks = copiesOf(ring);
	const step = (OUTER - inner) / tracks;
	/** @param {string} kind @param {number} width @returns {(path: [string, string]) => import("../lib/dom.js").View} */
	const draw =
		(kind, width) =>
		([name, d]) => {
			const classes = [colour(ring, name), away.has(name) && "away", chosen && (chosen === name ? "chosen" : "faded")];
			return h(
				`path.${kind}`,
				{ key: name, d, "stroke-width": width, class: classes.filter(Boolean).join(" ") },
				h("title", name),
			);
		};
	return Array.from({ length: tracks }, (_, copy) => {
		const radius = inner + step * (copy + 0.5);
		const owners = track(ring.sectors, radius, ({ group }) => group.owners[copy]);
		const standIns = track(ring.sectors, radius, ({ group }) => {
			const missing = group.owners.filter((name) => away.has(name));
			return group.stand_ins.filter((name) => !away.has(name))[missing.indexOf(group.owners[copy])];
		});
		return h(
			"g",
			{ class: copy > 0 && "further" },
			owners.map(draw("copy", step * 0.88)),
			standIns.map(draw("stand-in", step * 0.24)),
		);
	});
}

/** The sector of a server that is first owner of nothing. That of a new server fills as it copies.
 * @param {Ring} ring @param {Sector} sector @param {number} inner @param {Change["change"]} [change] */
function emptySector(ring, { member, from, to }, inner, change) {
	const part = change?.members.find((part) => part.member === member.name);
	const share = part?.left && part.slots > 0 ? 1 - part.left.slots_to_copy / part.slots : Number(part?.ready ?? 0);
	const band = (/** @type {number} */ end) => ({ d: arc(from, end, (inner + OUTER) / 2), "stroke-width": OUTER - inner - 3 });
	const filled = share > 0 && h("path.copy.filling", { ...band(from + (to - from) * share), class: colour(ring, member.name) });
	return h("g", h("path.vacant", band(to)), filled);
}

/** @param {PlacedRing} ring @returns {Flow[]} */
function flows(ring) {
	const away = new Set(ring.members.filter(({ state }) => isAway(state)).map(({ name }) => name));
	/** @type {Map<string, Flow>} */
	const moves = new Map();
	for (const { group, slots } of ring.sectors.flatMap(({ pieces }) => pieces)) {
		const { owners, next } = group;
		const givers = owners.filter((name) => !next?.includes(name));
		for (const [at, to] of (next ?? []).filter((name) => !owners.includes(name)).entries()) {
			const from = givers[at] ?? owners[0];
			moves.set(`${from} ${to}`, { from, to, amount: slots + (moves.get(`${from} ${to}`)?.amount ?? 0), kind: "moving" });
		}
	}
	/** @type {Flow[]} */
	const hints = ring.hints.map(({ holder, member, hints }) => ({
		from: holder,
		to: member,
		amount: hints,
		kind: away.has(member) ? "held" : "delivered",
	}));
	return [...hints.filter(({ amount }) => amount > 0), ...moves.values()];
}

/** A curve between two servers that bends towards the centre.
 * @param {Flow} flow @param {Map<string, number[]>} places @param {number} size @param {number} weight */
function arrow({ from, to, amount, kind }, places, size, weight) {
	const [a, b] = [places.get(from) ?? [0, 0], places.get(to) ?? [0, 0]];
	const bend = a.map((value, axis) => (value + b[axis]) * 0.2);
	const towardsBend = (/** @type {number[]} */ place, /** @type {number} */ length) =>
		place.map((value, axis) => value + ((bend[axis] - value) * length) / Math.hypot(bend[0] - place[0], bend[1] - place[1]));
	const [start, end] = [towardsBend(a, size + 4), towardsBend(b, size + 14)];
	const degrees = (Math.atan2(b[1] - bend[1], b[0] - bend[0]) * 180) / Math.PI;
	const labelAt = start.map((value, axis) => 0.56 * value + 0.38 * bend[axis] + 0.06 * end[axis]);
	const key = `${from} ${to} ${kind === "moving"}`;
	const unit = kind === "moving" ? "slot" : "hint";
	const text = `${about(amount)} ${unit}${amount === 1 ? "" : "s"}`;
	return {
		line: h(
			`g.flow.${kind}`,
			{ key },
			h("title", `${counted(amount, unit)} from ${from} for ${to}`),
			h("path.line", { d: `M${start}Q${bend} ${end}`, "stroke-width": 2 + 1.5 * weight }),
			h("path.head", { d: "M-2-5L8 0L-2 5z", transform: `translate(${end}) rotate(${degrees})` }),
		),
		label: h(
			`g.flow-label.${kind}`,
			{ key, transform: `translate(${labelAt})` },
			h("rect", { x: -text.length * 4 - 6, y: -12, width: text.length * 8 + 12, height: 24, rx: 12 }),
			h("text", text),
		),
	};
}

/** @param {Ring} ring @param {string} [chosen] */
function centre({ members, slots }, chosen) {
	const member = members.find(({ name }) => name === chosen);
	const [figure, caption] = member
		? [percent(member.slots / slots.total), `of the slots are on ${member.name}`]
		: [percent(slots.whole / slots.total), "of the slots are whole"];
	return h("g.centre", h("text.figure", { y: -10 }, figure), h("text", { y: 30 }, caption));
}

/** The table of shares has the same links, for the keyboard.
 * @param {Ring} ring @param {Ring["members"][0]} member @param {number[]} place @param {number} size @param {string} [chosen] */
function node(ring, { name, state, flaw }, place, size, chosen) {
	const tone = toneOf(flaw ?? state);
	const classes = `${colour(ring, name)} ${state} ${name === chosen ? "chosen" : ""}`;
	return h(
		"a.node",
		{ key: name, href: linkTo("ring", { server: name === chosen ? null : name }), tabindex: -1, class: classes },
		h("title", `${name}: ${flaw ?? state}`),
		h(
			"g",
			{ transform: `translate(${place}) scale(${size / 27})` },
			h("circle", { r: 27 }),
			h("text", name),
			tone !== "good" &&
				h(
					`g.mark.${tone}`,
					{ transform: "translate(21 -21)" },
					h("circle", { r: 13 }),
					h("svg", { x: -10, y: -10, width: 20, height: 20 }, icon(tone)),
				),
		),
	);
}

/** The slots by health, with the line that stands for each in the picture. @param {Ring} ring */
export function healthLegend({ slots }) {
	const rows = /** @type {const} */ ([
		["Whole", slots.whole],
		["Short of a copy", slots.short],
		["Without a quorum", slots.no_quorum],
	]);
	return h(
		"dl.slots",
		rows.map(([label, number], at) => h(`div.${HEALTH[at]}`, h("dt", label), h("dd", count(number)))),
	);
}
