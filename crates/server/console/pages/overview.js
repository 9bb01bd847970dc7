// Is the cluster well, and may I stop a server?

import { h } from "../lib/dom.js";
import { about, bytes, count, counted, duration, latency, sentence, time } from "../lib/format.js";
import { isOutdated, live } from "../lib/live.js";
import { linkTo } from "../lib/route.js";
import { visible } from "../lib/text.js";
import { card, facts, message, notice, table, when } from "../parts/blocks.js";
import { chart } from "../parts/chart.js";
import { action, command, commands, connection, shellLine } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { badge, capitalised, marked, serverLink, toneOf } from "../parts/state.js";
import { changeCard } from "../ring/change.js";
import { healthLegend, liveRing, picture } from "../ring/picture.js";

/** @import { Cluster, Events, Finding, WhoAmI } from "../api" */
/** @import { Child } from "../lib/dom.js" */
/** @import { Tone } from "../parts/state.js" */

const OPEN_FINDINGS = 2;
const SHOWN_EVENTS = 8;
const CERTIFICATE_WARNING_MS = 14 * 86400000;

/** @type {Record<string, Tone>} */
const EVENT_TONES = {
	down: "bad",
	up: "good",
	change_began: "busy",
	change_done: "good",
	change_aborted: "warn",
	flush: "warn",
	disk_full: "bad",
	disk_freed: "good",
	transfer_mismatch: "bad",
	eviction: "warn",
	namespace_added: "good",
	namespace_removed: "warn",
	namespace_replaced: "warn",
	namespace_full: "bad",
	namespace_freed: "good",
};

/** @param {WhoAmI} me */
export function overviewPage(me) {
	const [ring, history] = [liveRing(), live("events")];
	const change = me.may.change ? live("change").data?.change : null;
	return when(live("cluster"), (cluster) => {
		if (cluster.cluster === null) return verdict(cluster);
		return [
			h(
				"div.columns",
				h("div.stack", verdict(cluster), change && changeCard(change, false), stopping(cluster), figures(cluster)),
				card(
					"Slots",
					h("a", { href: linkTo("ring") }, "Open the ring"),
					when(ring, (ring) => [picture(ring, change), healthLegend(ring)]),
				),
			),
			h("div.charts", charts(cluster)),
			cluster.feeds.length > 0 && feeds(cluster),
			card("Recent events", null, when(history, events)),
		];
	});
}

/** @param {Cluster} cluster */
function verdict({ grade, summary, findings, warnings, servers, default_is_admin }) {
	// A server that does not answer is the likely cause of the other findings.
	const isSilent = (/** @type {Finding} */ { server }) => servers.some((it) => it.name === server && it.safe_to_stop === null);
	const ordered = findings.toSorted((a, b) => Number(isSilent(b)) - Number(isSilent(a)));
	const groups = [...Map.groupBy(ordered, ({ remedy }) => remedy).values()].map(findingsWithOneRemedy);
	const more = groups.slice(OPEN_FINDINGS);
	return h(
		`section.card.verdict.${toneOf(grade)}`,
		{ "aria-label": "Health" },
		h("header", icon(toneOf(grade)), h("div", h("h2", capitalised(grade)), h("p", message(summary)))),
		findings.length > 0 && h("ul", groups.slice(0, OPEN_FINDINGS)),
		more.length > 0 && h("details", h("summary", counted(more.length, "more finding")), h("ul", more)),
		warnings.map((text) => h("p.warning", marked("warn", message(text)))),
		default_is_admin && h("p.warning", marked("plain", "The user default may administer the cluster.")),
		default_is_admin && commands(action("To end that", "user", "secure")),
	);
}

/** @param {Finding[]} findings */
function findingsWithOneRemedy(findings) {
	const { remedy, command: line } = findings[0];
	const [first, ...others] = findings.map(({ server, message: text }) =>
		h("p", server && serverLink(server), h("strong", message(text))),
	);
	return h(
		"li",
		{ key: remedy },
		h("div.alike", first, others.length > 0 && h("details", h("summary", `${others.length} more like this`), others)),
		remedy && h("p.quiet", message(remedy)),
		line && command(null, `${line} ${shellLine(connection())}`),
	);
}

/** Servers whose answers differ only in numbers share a line. @param {Cluster} cluster */
function stopping({ servers }) {
	const title = "May I stop a server?";
	if (live("session").failure || isOutdated(live("cluster")))
		return card(title, null, notice("warn", "Not known without a current report."));
	const answering = servers.filter(({ safe_to_stop }) => safe_to_stop !== null);
	const answers = Map.groupBy(answering, ({ not_safe_to_stop }) => not_safe_to_stop?.replace(/\b\d+/g, "") ?? "");
	const lines = [...answers].map(([key, alike]) => {
		const reason = alike[0].not_safe_to_stop ?? "Every slot keeps a quorum. Stop one server at a time";
		const differ = alike.some(({ not_safe_to_stop }) => not_safe_to_stop !== alike[0].not_safe_to_stop);
		const text = differ ? reason.replace(/\b\d+ (?=slots|writes)/g, "some ") : reason;
		const names = alike.map(({ name }) => serverLink(name));
		return h(
			"li",
			{ key },
			alike[0].safe_to_stop ? badge("good", "Yes") : badge("bad", "No"),
			h("div", h("div.servers", names), h("p.quiet", message(text))),
		);
	});
	return card(title, null, h("ul.answers", lines));
}

/** @param {Cluster} cluster */
function figures({ servers, keys, data_bytes, hints, last_backup_at_ms: backup, certificate, now_ms }) {
	const answering = servers.filter(({ safe_to_stop }) => safe_to_stop !== null).length;
	const left = certificate ? certificate.expires_at_ms - now_ms : 0;
	const expiry =
		left <= 0 ? marked("bad", "Expired") : left < CERTIFICATE_WARNING_MS ? marked("warn", duration(left)) : duration(left);
	const answer = `${answering} of ${servers.length}`;
	/** @type {[string, Child][]} */
	const all = [
		["Servers that answer", answering < servers.length ? marked("warn", answer) : answer],
		["Keys, about", about(keys)],
		["Data on disks", bytes(data_bytes)],
		["Hints", count(hints)],
		["Last backup", backup === null ? h("span.quiet", "None") : `${duration(now_ms - backup)} ago`],
		["Certificate valid for", certificate ? expiry : h("span.quiet", "No TLS")],
	];
	return facts(all, "card.tiles");
}

/** @param {Cluster} cluster */
function charts(cluster) {
	const reads = { label: "reads", tone: "first", value: (/** @type {{ reads: number }} */ { reads }) => reads };
	return [
		chart("Requests per second", cluster, [reads, { label: "writes", tone: "second", value: ({ writes }) => writes }], about),
		chart("Latency", cluster, [{ label: "p99", tone: "first", value: ({ p99_us }) => p99_us }], latency),
		chart("Errors per second", cluster, [{ label: "errors", tone: "bad", value: ({ errors }) => errors }], about),
	];
}

/** @param {Cluster} cluster */
function feeds({ feeds }) {
	const rows = table(feeds, ({ name, namespace }) => `${namespace} ${name}`, [
		["Feed", ({ name }) => name],
		["Namespace", ({ namespace }) => namespace ?? "None"],
		["Lag", ({ lag_ms, ended }) => (ended === null ? duration(lag_ms) : marked("bad", `Ended: ${ended}`))],
	]);
	return card("Change feeds", null, rows);
}

/** @param {Events} events */
function events({ events }) {
	if (events.length === 0) return notice("plain", "Nothing has happened since the servers started.");
	// Not as a `message`: the name of a client may have backticks.
	const lines = events.map(({ time_ms, kind, message: text }) =>
		h(
			"li",
			{ key: `${time_ms} ${text}` },
			marked(EVENT_TONES[kind] ?? "plain", visible(sentence(text), "\\")),
			h("time", time(time_ms)),
		),
	);
	const more = lines.slice(SHOWN_EVENTS);
	return [
		h("ul.events", lines.slice(0, SHOWN_EVENTS)),
		more.length > 0 && h("details", h("summary", counted(more.length, "earlier event")), h("ul.events", more)),
	];
}
