// Admin: users, clients, settings and the slow log.

import { h } from "../lib/dom.js";
import { count, counted, duration, latency, time } from "../lib/format.js";
import { live } from "../lib/live.js";
import { linkWith, route } from "../lib/route.js";
import { card, empty, forbidden, keyName, message, name, notice, select, table, tabs, when } from "../parts/blocks.js";
import { action, commands } from "../parts/command.js";
import { badge, capitalised, marked, roleText } from "../parts/state.js";

/** @import { Routes, WhoAmI } from "../api" */

const LISTS = /** @type {const} */ ([
	{ id: "users", title: "Users", isOfServer: false, view: () => when(live("users"), users) },
	{ id: "clients", title: "Clients", isOfServer: true, view: () => when(live("clients", chosenServer()), clients) },
	{ id: "settings", title: "Settings", isOfServer: true, view: () => when(live("settings", chosenServer()), settings) },
	{ id: "slowlog", title: "Slow log", isOfServer: true, view: () => when(live("slowlog", chosenServer()), slowLog) },
	{ id: "policy", title: "Changes", isOfServer: false, view: () => when(live("policy"), changes) },
]);

/** @param {WhoAmI} me */
export function mayOpenAccess({ may }) {
	return LISTS.some(({ id }) => may[id]);
}

/** @param {WhoAmI} me */
export function accessPage(me) {
	const list = LISTS.find(({ id }) => id === route().parameters.list) ?? LISTS.find(({ id }) => me.may[id]) ?? LISTS[0];
	const links = LISTS.map(({ id, title }) => ({ title, href: linkWith({ list: id }), current: id === list.id }));
	const allowed = me.may[list.id];
	return [
		h("div.toolbar", tabs("Lists", links), allowed && list.isOfServer && me.may.cluster && serverChoice(me)),
		card(list.title, null, allowed ? list.view() : forbidden("This list needs the role ", h("code", "admin"), ".")),
	];
}

function chosenServer() {
	return { server: route().parameters.server };
}

/** @param {WhoAmI} me */
function serverChoice(me) {
	const names = live("servers").data?.servers.map(({ name }) => [name, name]) ?? [];
	const onchange = (/** @type {{ target: HTMLSelectElement }} */ { target }) => {
		location.hash = linkWith({ server: target.value });
	};
	return names.length > 1 && select("Server", names, { value: chosenServer().server ?? me.server ?? "", onchange });
}

/** @param {Routes["users"]} answer */
function users({ users }) {
	return [
		table(users, (user) => user.name, [
			["User", (user) => name(user.name)],
			["State", ({ enabled }) => (enabled ? badge("good", "On") : badge("plain", "Off"))],
			["Role", roleText],
			["Login", (user) => (user.accepts_certificate ? "Certificate" : user.has_password ? "Password" : "No password")],
			["Read / write level", (user) => `${user.read_level ?? "default"} / ${user.write_level ?? "default"}`],
			["Rules", ({ rules }) => name(rules), "wide"],
		]),
		commands(
			action("Add a user", "user", "add", "NAME", "--role", "read"),
			action("Give a user a new password", "user", "password", "NAME"),
		),
	];
}

/** @param {Routes["clients"]} answer */
function clients({ total, clients }) {
	if (clients.length === 0) return empty("access", "No clients", "No Redis client is connected to this server.");
	return [
		total > clients.length && notice("plain", `These are ${count(clients.length)} of ${counted(total, "client")}.`),
		table(clients, ({ id }) => id, [
			["Address", ({ address }) => name(address)],
			["Name", (client) => name(client.name), "wide"],
			["User", ({ user }) => name(user)],
			["Library", ({ library }) => name(library)],
			["Last command", ({ command }) => name(command)],
			["Database", ({ db }) => db, "number"],
			["Age", ({ age_s }) => duration(age_s * 1000), "number"],
			["Idle", ({ idle_s }) => duration(idle_s * 1000), "number"],
		]),
	];
}

/** @param {Routes["settings"]} answer */
function settings({ settings }) {
	return [
		table(settings, (setting) => setting.name, [
			["Setting", (setting) => h("code", setting.name)],
			["Value", ({ value, skipped }) => [name(value), skipped && h("small", marked("warn", message(skipped)))]],
			["Set by", ({ source }) => (source === "default" ? h("span.quiet", "Default") : h("strong", capitalised(source)))],
			["Default", (setting) => name(setting.default)],
		]),
		commands(action("Change a setting in the whole cluster", "config", "set", "NAME", "VALUE")),
	];
}

/** @param {Routes["slowlog"]} answer */
function slowLog({ entries }) {
	if (entries.length === 0) return empty("good", "No slow commands", "The slow log of this server is empty.");
	return table(entries, ({ id }) => id, [
		["Time", ({ time_ms }) => time(time_ms)],
		["Took", ({ took_us }) => latency(took_us), "number"],
		["Command", ({ command }) => name(command)],
		["Namespace", ({ namespace }) => name(namespace)],
		[
			"Key",
			({ key_base64: key, redacted }) => (key === null ? h("span.quiet", redacted ? "Hidden" : "–") : keyName(key)),
			"wide",
		],
		["Client", ({ address, client }) => [name(address), client && h("small", name(client))], "wide"],
	]);
}

/** @param {Routes["policy"]} answer */
function changes({ members, changes }) {
	const behind = members.filter(({ up_to_date }) => !up_to_date).map(({ member }) => member);
	if (changes.length === 0) return empty("access", "No changes", "Nobody has changed the users or settings of this cluster.");
	return [
		behind.length > 0 && notice("warn", `The newest change has not reached ${behind.join(", ")}.`),
		table(changes, ({ version }) => version, [
			["Time", ({ time_ms }) => time(time_ms)],
			["Version", ({ version }) => version, "number"],
			["By", ({ author }) => name(author)],
			["Change of users or settings", ({ summary }) => name(summary), "wide"],
		]),
	];
}
