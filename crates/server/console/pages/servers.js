// Servers: which one is the trouble?

import { h } from "../lib/dom.js";
import { about, bytes, count, counted, duration, latency, percent, time } from "../lib/format.js";
import { live } from "../lib/live.js";
import { linkTo, route } from "../lib/route.js";
import { card, empty, facts, gauge, message, name, notice, table, when } from "../parts/blocks.js";
import { action, clockwise, commands, connection } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { capitalised, marked, serverLink, stateBadge, toneOf } from "../parts/state.js";

/** @import { Server } from "../api" */
/** @typedef {NonNullable<Server["numbers"]>} Numbers */
/** @import { Child } from "../lib/dom.js" */

/** A latency stands out if it is above the floor, and this many times the median of the other servers. */
const SLOW_FACTOR = 4;
const SLOW_FLOOR_US = 10000;
const HIGH_SHARE = 0.85;
/** With more servers, the matrix is dense. */
const ROOMY_MATRIX = 12;

export function serversPage() {
	return when(live("servers"), ({ servers }) => {
		if (servers.length === 0) return empty("servers", "No servers yet", "This server belongs to no cluster.");
		const chosen = servers.find(({ name }) => name === route().parameters.server);
		const troubled = servers
			.toSorted((a, b) => Number(a.answers) - Number(b.answers))
			.flatMap((server) => troubles(server, servers).map((text) => ({ server, text })));
		const lines = [...Map.groupBy(troubled, ({ text }) => text)].map(([text, alike]) =>
			notice(
				toneOf(alike[0].server.flaw ?? alike[0].server.state) === "bad" ? "bad" : "warn",
				alike.map(({ server }) => serverLink(server.name)),
				": ",
				text,
			),
		);
		return [
			chosen && details(chosen),
			card(
				counted(servers.length, "server"),
				"Rates and latencies are of the last minute",
				lines.length > 0 ? lines : notice("good", "No server stands out."),
				list(servers, chosen),
			),
			card("Memory and cache", "Counted since each server's start", cache(servers)),
			servers.length > 1 && card("Links", "Round trips in milliseconds, from row to column", matrix(servers)),
		];
	});
}

/** @param {Numbers} numbers */
function diskShare({ disk_bytes, disk_free_bytes }) {
	return disk_bytes && disk_free_bytes !== null ? 1 - disk_free_bytes / disk_bytes : null;
}

/** @param {Server} server @param {Server[]} servers @param {"p99_us" | "sync_p99_us"} field */
function isSlow(server, servers, field) {
	const others = servers.flatMap((other) => (other !== server && other.answers ? (other.numbers?.[field] ?? []) : []));
	const median = others.sort((a, b) => a - b)[Math.floor(others.length / 2)] ?? Infinity;
	return (server.numbers?.[field] ?? 0) > Math.max(SLOW_FLOOR_US, SLOW_FACTOR * median);
}

/** @param {Server} server @param {Server[]} servers */
function troubles(server, servers) {
	const { answers, error, numbers, problems } = server;
	if (!answers || !numbers) return [`no answer. ${error ?? ""}`];
	return [
		...problems,
		!numbers.disk_full && (diskShare(numbers) ?? 0) > HIGH_SHARE && `the disk is over ${percent(HIGH_SHARE)} full.`,
		(numbers.cpu_permille ?? 0) > HIGH_SHARE * 1000 && `the CPU is over ${percent(HIGH_SHARE)} busy.`,
		isSlow(server, servers, "p99_us") && "requests are much slower than at the others.",
		isSlow(server, servers, "sync_p99_us") && "syncs of the log are much slower than at the others.",
	].flatMap((text) => text || []);
}

/** @param {number | null} share */
function usage(share) {
	return share === null ? "–" : gauge(percent(share), share, share > HIGH_SHARE ? "warn" : "busy");
}

/** @param {Numbers} numbers */
function hintsCell({ hints }) {
	const lines = hints.map((held) =>
		h("div", count(held.hints), h("small", `for ${held.member}, ${duration(held.oldest_age_ms)}`)),
	);
	return lines.length > 0 ? lines : "0";
}

/** @param {Numbers} numbers */
function clockCell({ clock: { state, off_ms } }) {
	if (state === "wrong") return marked("warn", `${duration(Math.abs(off_ms))} ${off_ms > 0 ? "ahead" : "behind"}`);
	return state === "apart" ? marked("warn", "Apart") : capitalised(state);
}

/** @param {(numbers: Numbers, server: Server) => Child} cell @returns {(server: Server) => Child} */
function number(cell) {
	return (server) => (server.numbers ? cell(server.numbers, server) : "–");
}

/** @param {Server[]} servers */
function cache(servers) {
	const hitRate = number(({ hits, misses }) => {
		const share = Number(hits) / (Number(hits) + Number(misses));
		return hits || misses ? gauge(percent(share), share) : "–";
	});
	return table(
		servers,
		({ name }) => name,
		[
			["Server", ({ name }) => serverLink(name)],
			["Memory used", number((it) => bytes(it.resident_bytes)), "number"],
			["Machine has", number((it) => bytes(it.machine_memory_bytes)), "number"],
			["Hit rate", hitRate, "number"],
			["Hits", number((it) => about(it.hits)), "number"],
			["Misses", number((it) => about(it.misses)), "number"],
			["Evicted keys", number((it) => count(it.evicted_keys)), "number"],
		],
		{ rowClass: ({ answers }) => !answers && "outdated" },
	);
}

/** @param {Server[]} servers @param {Server} [chosen] */
function list(servers, chosen) {
	const timing = (/** @type {"p99_us" | "sync_p99_us"} */ field) =>
		number((numbers, server) =>
			isSlow(server, servers, field) ? marked("warn", latency(numbers[field])) : latency(numbers[field]),
		);
	const age = (/** @type {Server} */ { answers, age_ms, numbers }) =>
		answers
			? numbers && `${numbers.version}, up ${duration(numbers.uptime_ms)}`
			: age_ms !== null && `numbers ${duration(age_ms)} old`;
	return table(
		servers,
		({ name }) => name,
		[
			["Server", (server) => [serverLink(server.name), h("small", name(server.address))]],
			["State", (server) => [stateBadge(server.flaw ?? server.state), h("small", age(server))]],
			["Requests/s", number((it) => about(it.requests)), "number"],
			["p99", timing("p99_us"), "number"],
			["Sync p99", timing("sync_p99_us"), "number"],
			["CPU", number(({ cpu_permille }) => usage(cpu_permille === null ? null : cpu_permille / 1000)), "number"],
			["Disk", number((it) => usage(diskShare(it))), "number"],
			["Clock", number(clockCell), "number"],
			["Hints", number(hintsCell), "number"],
			["Backlog", number((it) => about(it.backlog_slots)), "number"],
			["Repair lag", number((it) => `≤ ${duration(it.repair_lag_ms)}`), "number"],
		],
		{ rowClass: (server) => (server === chosen ? "chosen" : !server.answers && "outdated") },
	);
}

/** @param {Server} server */
function details(server) {
	const { numbers } = server;
	/** @type {[string, Child][]} */
	const reported = numbers
		? [
				["Keys", count(numbers.keys)],
				["Data", bytes(numbers.data_bytes)],
				["Free disk", bytes(numbers.disk_free_bytes)],
				["Clients", count(numbers.clients)],
				["Errors per second", about(numbers.errors)],
				["Epoch", numbers.epoch],
				["Certificate expires", numbers.certificate_expires_at_ms ? time(numbers.certificate_expires_at_ms) : "No TLS"],
			]
		: [];
	return card(
		`Server ${server.name}`,
		[
			stateBadge(server.flaw ?? server.state),
			h("a", { href: linkTo("ring", { server: server.name }) }, "On the ring"),
			h("a", { href: linkTo("servers") }, "Close"),
		],
		facts([
			["Cluster port", name(server.address)],
			["Plain port", name(server.plain_address)],
			["HTTP port", name(server.http_address)],
			["Data centre", name(server.dc)],
			["Rack", name(server.rack)],
			["Weight", server.weight],
			["Slots", count(server.slots)],
			...reported,
		]),
		commands(
			server.answers && clockwise("Wait until it may be stopped", ["wait", "--for", "safe-to-stop"], connection(server.address)),
			action("Plan to remove it", "cluster", "plan", "--remove", server.name),
		),
	);
}

/** @param {Server[]} servers */
function matrix(servers) {
	const cell = (/** @type {Server} */ from, /** @type {Server} */ to) => {
		const link = from.answers && from.numbers?.links.find((link) => link.to === to.name);
		if (!link) return from === to ? h("td.own") : h("td.quiet", { title: `${from.name} has not reported this link` }, "?");
		const title = `${from.name} to ${to.name}: ${link.error ?? link.state}${link.encrypted ? ", encrypted" : ""}`;
		const tone = toneOf(link.state);
		const trip = link.round_trip_ms === 0 ? "<1" : (link.round_trip_ms ?? "–");
		return h(`td.${tone}`, { title }, tone === "good" ? trip : [icon(tone), h("span.unseen", link.state)]);
	};
	const head = h(
		"tr",
		h("td.corner"),
		servers.map(({ name }) => h("th", { scope: "col" }, name)),
	);
	const rows = servers.map((from) =>
		h(
			"tr",
			{ key: from.name },
			h("th", { scope: "row" }, from.name),
			servers.map((to) => cell(from, to)),
		),
	);
	const grid = h("table.matrix", { class: servers.length > ROOMY_MATRIX && "dense" }, h("thead", head), h("tbody", rows));
	return h("div.links", h("div.scroll", grid), h("ul", brokenLinks(servers)));
}

/** A line for each server that another does not reach. @param {Server[]} servers */
function brokenLinks(servers) {
	const links = servers.flatMap(({ name, answers, numbers }) =>
		answers && numbers ? numbers.links.map((link) => ({ from: name, ...link })) : [],
	);
	const lines = servers.flatMap(({ name }) => {
		const all = links.filter(({ to }) => to === name);
		const broken = all.filter(({ state }) => state !== "live");
		if (broken.length === 0) return [];
		const who = broken.length === all.length ? "any other server" : broken.map(({ from }) => from).join(", ");
		return h("li", marked("bad", `${name} is not reached by ${who}.`), broken[0].error && h("small", message(broken[0].error)));
	});
	return lines.length > 0 ? lines : h("li", marked("good", "All reported links are up."));
}
