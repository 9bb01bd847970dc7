// What surrounds every page: navigation, the state of the cluster, the user, and the banner for a server that does not answer.

import { h } from "./lib/dom.js";
import { time } from "./lib/format.js";
import { hasLogin, logOut } from "./lib/http.js";
import { dropAll, isOutdated, isPaused, live, togglePause } from "./lib/live.js";
import { linkTo } from "./lib/route.js";
import { isDark, switchTheme } from "./lib/theme.js";
import { message, name, notice } from "./parts/blocks.js";
import { icon } from "./parts/icons.js";
import { badge, roleText, stateBadge } from "./parts/state.js";

/** @import { WhoAmI } from "./api" */
/** @import { Child } from "./lib/dom.js" */
/** @import { Icon } from "./parts/icons.js" */
/**
 * @typedef {object} Page
 * @property {Icon} id
 * @property {string} title
 * @property {string} question
 * @property {string} role a role that may open the page
 * @property {(me: WhoAmI) => boolean} may
 * @property {(me: WhoAmI) => Child} view
 */

const OTHER_CONSOLES = 5;

/** @param {Page[]} pages @param {Page} page @param {WhoAmI} me @param {Child} content */
export function shell(pages, page, me, content) {
	const { failure } = live("session");
	const health = me.may.cluster ? live("cluster") : me.namespace && me.may.namespaces ? live("namespaces") : null;
	const graded = health?.data && ("grade" in health.data ? health.data : health.data.namespaces[0]);
	const links = pages.map(({ id, title, may }) =>
		h("a", { href: linkTo(id), "aria-current": id === page.id && "page" }, icon(may(me) ? id : "lock"), title),
	);
	const isUnknown = failure || (health && isOutdated(health));
	const state = isUnknown ? badge("plain", "Unknown") : graded && stateBadge(graded.grade);
	return h(
		"div.shell",
		h("button.skip", { type: "button", onclick: () => document.querySelector("main")?.focus() }, "Skip to the content"),
		h(
			"header.side",
			h("div.brand", h("img", { src: "ui/icon.svg", alt: "", width: 28, height: 28 }), "Clockwise"),
			h("nav", { "aria-label": "Pages" }, links),
			h("div.session", h("div.user", name(me.user), h("small", roleText(me))), tools()),
			h("small.about", `${me.server ?? "No member"} · version ${me.version}`),
		),
		h(
			"main",
			{ tabindex: -1 },
			h("div.banner", { role: "alert" }, banner(me)),
			h(
				"header.title",
				h("div", h("h1", page.title), h("p.quiet", page.question)),
				h("div.state", { role: "status" }, isPaused() && badge("warn", "Updates paused"), state),
			),
			h(`div.stack.page.page-${page.id}`, { key: page.id, class: failure && "outdated" }, content),
		),
	);
}

function tools() {
	/** @param {Icon} shape @param {string} label @param {() => void} onclick */
	const tool = (shape, label, onclick) =>
		h("button.tool", { type: "button", title: label, "aria-label": label, onclick }, icon(shape));
	const leave = () => {
		logOut();
		dropAll();
	};
	return [
		isPaused() ? tool("play", "Resume updates", togglePause) : tool("pause", "Pause updates", togglePause),
		isDark() ? tool("light", "Light theme", switchTheme) : tool("dark", "Dark theme", switchTheme),
		hasLogin() ? tool("leave", "Log out", leave) : tool("lock", "Log in as another user", () => location.assign(linkTo("login"))),
	];
}

/** @param {WhoAmI} me */
function banner(me) {
	const { failure, answeredAt } = live("session");
	// Asked on every page, so that the addresses are at hand when this server is gone.
	const servers = (me.may.cluster && live("servers").data?.servers) || [];
	if (!failure) return null;
	const others = servers.filter((server) => server.answers && server.name !== me.server).slice(0, OTHER_CONSOLES);
	const scheme = me.tls ? "https:" : "http:";
	const links = others.map(({ name, http_address }) =>
		h("a.server", { href: `${scheme}//${http_address}/ui${location.hash}` }, name),
	);
	return notice(
		"bad",
		h("strong", message(failure.message)),
		` This page is from ${time(answeredAt)}, and keeps trying.`,
		links.length > 0 && [" Other consoles: ", links],
	);
}
