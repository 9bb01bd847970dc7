// The change of the cluster that is under way.

import { h } from "../lib/dom.js";
import { bytes, count, duration, percent } from "../lib/format.js";
import { card, facts, message, meter, notice } from "../parts/blocks.js";
import { action, commands } from "../parts/command.js";
import { badge, capitalised, serverLink } from "../parts/state.js";

/** @import { Change } from "../api" */

/** @type {Record<string, string>} */
const STAGES = { copy: "Step 1 of 2: copying", joint: "Step 2 of 2: catching up" };

/** @param {NonNullable<Change["change"]>} change @param {boolean} withCommands */
export function changeCard(change, withCommands) {
	const share = change.slots > 0 ? change.slots_copied / change.slots : 1;
	const paused = change.pace === 0;
	return card(
		"Change of the cluster",
		paused ? badge("warn", "Paused") : badge("busy", STAGES[change.stage] ?? change.stage),
		h("div.progress", h("strong", capitalised(change.summary)), h("strong", percent(share)), meter(share)),
		facts([
			["Slots copied", `${count(change.slots_copied)} of ${count(change.slots)}`],
			["Data copied", `${bytes(change.bytes_copied)} of ${bytes(change.bytes)}`],
			["Time left", duration(change.left_ms)],
			["Pace", change.pace ? `${bytes(change.pace)}/s` : paused ? "Paused" : "No limit"],
			["Waits for", change.waits_for.length > 0 ? change.waits_for.map(serverLink) : "Nobody"],
		]),
		change.reasons.map((reason) => notice("warn", message(reason))),
		withCommands &&
			commands(
				paused ? action("Go on copying", "cluster", "resume") : action("Pause the copying", "cluster", "pause"),
				action("Give the change up", "cluster", "abort"),
			),
	);
}
