// Ring: where is the data, and how far is the change?

import { h } from "../lib/dom.js";
import { bytes, count, counted, duration, percent, time } from "../lib/format.js";
import { live } from "../lib/live.js";
import { linkTo, route } from "../lib/route.js";
import { card, empty, gauge, name, notice, table, when } from "../parts/blocks.js";
import { action, commands } from "../parts/command.js";
import { badge, capitalised, isAway, serverLink, stateBadge } from "../parts/state.js";
import { changeCard } from "../ring/change.js";
import { colour, copiesOf, healthLegend, liveRing, picture } from "../ring/picture.js";

/** @import { Change, Member, Ring, WhoAmI } from "../api" */
/** @import { Child } from "../lib/dom.js" */

/** @param {WhoAmI} me */
export function ringPage(me) {
	const changes = me.may.change ? live("change") : null;
	const change = changes?.data?.change;
	return when(liveRing(), (ring) => {
		if (ring.sectors.length === 0) return empty("ring", "No ring yet", "This server belongs to no cluster.");
		const chosen = ring.members.find(({ name }) => name === route().parameters.server)?.name;
		const about = `Epoch ${ring.epoch} · ${counted(copiesOf(ring), "copy", "copies")} of each slot`;
		const history = changes && card("Earlier changes", null, when(changes, earlier));
		return h(
			"div.columns",
			h("div.pinned", card("Slots", about, picture(ring, change, chosen), healthLegend(ring), legend())),
			h("div.stack", change && changeCard(change, true), hints(ring), shares(ring, chosen), racks(ring), history),
		);
	});
}

function legend() {
	const entries = [
		["copy", "A copy, in its server's colour"],
		["away", "A copy that is away, and its stand-in"],
		["held", "Hints that wait"],
		["moving", "Hints or slots on their way"],
	];
	return h(
		"footer.legend",
		h(
			"ul",
			entries.map(([kind, text]) => h("li", h(`i.${kind}`), text)),
		),
		h("p", "Slots are sorted by their owners. The inner track is the first copy, and the outer line is the health."),
	);
}

/** @param {Ring} ring */
function hints(ring) {
	const owners = ring.members.flatMap(({ name, state }) => {
		const held = ring.hints.filter(({ member, hints }) => member === name && hints > 0);
		const sum = (/** @type {"hints" | "bytes"} */ field) => held.reduce((sum, row) => sum + row[field], 0);
		return held.length === 0 ? [] : { name, state, held, sum };
	});
	if (owners.length === 0) return card("Hints", null, notice("good", "No server holds writes for another."));
	return card(
		"Hints",
		"Writes kept for a server that is away",
		table(owners, ({ name }) => name, [
			[
				"For",
				({ name, held }) => [
					serverLink(name),
					h("small", `at ${held.length > 4 ? `${held.length} servers` : held.map(({ holder }) => holder).join(", ")}`),
				],
			],
			["State", ({ state }) => (isAway(state) ? badge("warn", "Waiting") : badge("busy", "Draining"))],
			["Writes", ({ sum }) => [count(sum("hints")), h("small", bytes(sum("bytes")))], "number"],
			["Oldest", ({ held }) => duration(Math.max(...held.map((row) => row.oldest_age_ms))), "number"],
		]),
	);
}

/** The columns for the slots of a server or rack, with those after a change.
 * @param {Member[]} rows @returns {[string, (row: Member) => Child, "number"][]} */
function slotColumns(rows) {
	const copies = rows.reduce((sum, { slots }) => sum + slots, 0);
	const most = Math.max(...rows.map(({ slots }) => slots));
	return [
		[
			"Slots",
			({ slots, next_slots }) => [count(slots), (next_slots ?? slots) !== slots && ` → ${count(next_slots ?? 0)}`],
			"number",
		],
		["Share", ({ slots }) => gauge(percent(slots / copies), slots / most), "number"],
	];
}

/** @param {Ring} ring @param {string} [chosen] */
function shares(ring, chosen) {
	const choose = (/** @type {Member} */ { name }) =>
		h(
			"a.server",
			{ href: linkTo("ring", { server: name === chosen ? null : name }), "aria-current": name === chosen && "true" },
			h("i.swatch", { class: colour(ring, name) }),
			name,
		);
	return card(
		"Shares by server",
		"Choose one to see its copies",
		table(
			ring.members,
			({ name }) => name,
			[["Server", choose], ["State", ({ state, flaw }) => stateBadge(flaw ?? state)], ...slotColumns(ring.members)],
			{
				narrow: true,
				rowClass: ({ name }) => name === chosen && "chosen",
			},
		),
	);
}

/** @param {Ring} ring */
function racks(ring) {
	/** @type {Map<string, Member & { servers: number }>} */
	const racks = new Map();
	for (const member of ring.members) {
		const id = JSON.stringify([member.dc, member.rack]);
		const sum = racks.get(id) ?? { servers: 0, slots: 0, next_slots: 0 };
		const next_slots = (sum.next_slots ?? 0) + (member.next_slots ?? member.slots);
		racks.set(id, { ...member, name: id, servers: sum.servers + 1, slots: sum.slots + member.slots, next_slots });
	}
	if (racks.size === 1) return null;
	return card(
		"Shares by rack",
		null,
		table([...racks.values()], ({ name }) => name, [
			["Data centre / rack", ({ dc, rack }) => [name(dc), " / ", name(rack)], "wide"],
			["Servers", ({ servers }) => servers, "number"],
			...slotColumns([...racks.values()]),
		]),
	);
}

/** @param {Change} changes */
function earlier({ earlier, new_servers }) {
	return [
		earlier.length === 0
			? notice("plain", "The running servers remember none.")
			: table(earlier, ({ epoch }) => epoch, [
					["Change", ({ summary }) => capitalised(summary)],
					["Outcome", ({ outcome }) => stateBadge(outcome)],
					["Ended", ({ ended_at_ms }) => time(ended_at_ms), "number"],
					["Took", ({ began_at_ms, ended_at_ms }) => duration(began_at_ms && ended_at_ms - began_at_ms), "number"],
				]),
		new_servers.length > 0 && notice("busy", "Waiting to be added: ", name(new_servers.join(", "))),
		commands(action("Plan to add the servers that were started with --seeds", "cluster", "plan", "--add", "waiting")),
	];
}
