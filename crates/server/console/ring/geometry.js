// Where things lie on the ring. Virtual nodes scatter a server's slots over the whole circle, so the picture sorts the slots by
// their owners: each server has a sector with the slots that it owns first, and each further copy is a track further out.

/** @import { Group, Member, Ring } from "../api" */
/** Slots with the same owners and health. Positions are in turns, clockwise from the top.
 * @typedef {{ group: Group, health: number, slots: number, from: number, to: number }} Piece */
/** @typedef {{ member: Member, from: number, to: number, pieces: Piece[] }} Sector */

/** The part of the circle that is shared equally, so that a server without slots has room too. */
const EQUAL_PART = 0.5;

/** Members by data centre and rack. @param {Member[]} members */
export function sorted(members) {
	return members.toSorted((a, b) => a.dc.localeCompare(b.dc) || a.rack.localeCompare(b.rack));
}

/**
 * @param {Member[]} members @param {NonNullable<Ring["layout"]>} layout
 * @param {string} health a digit for each slot, or empty @returns {Sector[]}
 */
export function sectors(members, layout, health) {
	const rank = new Map(members.map(({ name }, at) => [name, at]));
	/** @type {Map<number, Piece>} */
	const pieces = new Map();
	let slot = 0;
	for (const [length, index] of layout.runs) {
		for (const end = slot + length; slot < end; slot++) {
			const digit = Number(health[slot] ?? 0);
			const piece = pieces.get(index * 3 + digit) ?? { group: layout.groups[index], health: digit, slots: 0, from: 0, to: 0 };
			piece.slots++;
			pieces.set(index * 3 + digit, piece);
		}
	}
	const order = (/** @type {Piece} */ { group, health }) => {
		const ranks = (/** @type {string[]} */ names) => String.fromCharCode(...names.map((name) => rank.get(name) ?? 0));
		return `${ranks(group.owners)}${health}${group.next ? 0 : 1}${ranks(group.stand_ins)}`;
	};
	const all = [...pieces.values()].map((piece) => ({ piece, order: order(piece) }));
	all.sort((a, b) => Number(a.order > b.order) - Number(a.order < b.order));

	const owned = members.map(({ name }) => all.map(({ piece }) => piece).filter(({ group }) => group.owners[0] === name));
	const sizes = owned.map((pieces) => pieces.reduce((sum, { slots }) => sum + slots, 0));
	const widths = sizes.map((size) => Math.max(size / slot, EQUAL_PART / members.length));
	const total = widths.reduce((sum, width) => sum + width, 0);
	const gap = members.length === 1 ? 0 : Math.min(0.004, 0.05 / members.length);
	let turn = -widths[0] / total / 2;
	return members.map((member, at) => {
		const from = turn + gap;
		turn += widths[at] / total;
		const to = turn - gap;
		let next = from;
		for (const piece of owned[at]) {
			piece.from = next;
			next += ((to - from) * piece.slots) / sizes[at];
			piece.to = next;
		}
		return { member, from, to, pieces: owned[at] };
	});
}

/** @param {number} turn @param {number} radius @returns {[number, number]} */
export function point(turn, radius) {
	const round = (/** @type {number} */ value) => Math.round(value * radius * 100) / 100;
	return [round(Math.sin(turn * 2 * Math.PI)), round(-Math.cos(turn * 2 * Math.PI))];
}

/** The path of an arc. It has two halves, because one SVG arc cannot be a full circle.
 * @param {number} from @param {number} to @param {number} radius */
export function arc(from, to, radius) {
	const through = to - from > 0.4 ? [(from + to) / 2, to] : [to];
	return `M${point(from, radius)}${through.map((turn) => `A${radius} ${radius} 0 0 1 ${point(turn, radius)}`).join("")}`;
}

/**
 * One path for each label. Neighbouring pieces with the same label become one arc.
 * @param {Sector[]} sectors @param {number} radius @param {(piece: Piece) => string | undefined} labelOf
 */
export function track(sectors, radius, labelOf) {
	/** @type {Map<string, string>} */
	const paths = new Map();
	for (const { pieces } of sectors) {
		const labels = pieces.map(labelOf);
		let first = 0;
		labels.forEach((label, at) => {
			if (at + 1 < labels.length && labels[at + 1] === label) return;
			if (label) paths.set(label, (paths.get(label) ?? "") + arc(pieces[first].from, pieces[at].to, radius));
			first = at + 1;
		});
	}
	return [...paths];
}
