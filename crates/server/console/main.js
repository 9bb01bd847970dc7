// The entry of the console: chooses what to draw from the URL and the user's rights.

import { drawWith, h, patch, redraw } from "./lib/dom.js";
import { logOut } from "./lib/http.js";
import { dropUnused, live } from "./lib/live.js";
import { route } from "./lib/route.js";
import { accessPage, mayOpenAccess } from "./pages/access.js";
import { keysPage } from "./pages/keys.js";
import { loginPage } from "./pages/login.js";
import { namespacesPage, ownNamespacePage } from "./pages/namespaces.js";
import { overviewPage } from "./pages/overview.js";
import { ringPage } from "./pages/ring.js";
import { dropScan } from "./pages/scan.js";
import { serversPage } from "./pages/servers.js";
import { forbidden, when } from "./parts/blocks.js";
import { shell } from "./shell.js";

/** @import { WhoAmI } from "./api" */
/** @import { Page } from "./shell.js" */

const monitor = { role: "monitor", may: (/** @type {WhoAmI} */ me) => me.may.cluster };

/** @type {Page} */
const NAMESPACES = {
	id: "namespaces",
	title: "Namespaces",
	question: "Which team loads the cluster?",
	view: namespacesPage,
	role: "monitor",
	may: (me) => me.may.namespaces,
};

/** @type {Page[]} */
const PAGES = [
	{
		id: "overview",
		title: "Overview",
		question: "Is the cluster well, and may I stop a server?",
		view: overviewPage,
		...monitor,
	},
	{ id: "servers", title: "Servers", question: "Which server is the trouble?", view: serversPage, ...monitor },
	{ id: "ring", title: "Ring", question: "Where is the data, and how far is the change?", view: ringPage, ...monitor },
	{
		id: "keys",
		title: "Keys",
		question: "What is stored, and which keys are hot, large or in conflict?",
		view: keysPage,
		role: "read",
		may: (me) => me.may.keys,
	},
	NAMESPACES,
	{
		id: "access",
		title: "Admin",
		question: "Who may do what, what is set, and what was slow?",
		view: accessPage,
		role: "admin",
		may: mayOpenAccess,
	},
];

/** For the user of a namespace. @type {Page[]} */
const TEAM_PAGES = [
	{ ...NAMESPACES, title: "Namespace", question: "How large and how busy is it?", view: ownNamespacePage, role: "read" },
	...PAGES.filter(({ id }) => id === "keys"),
];

function view() {
	const session = live("session");
	const me = session.data;
	const pages = me?.namespace ? TEAM_PAGES : PAGES;
	const page = pages.find(({ id }) => id === route().page) ?? pages.find(({ may }) => me && may(me)) ?? pages[0];
	const isRefused = session.failure?.status === 401;
	const needsLogin = isRefused || route().page === "login";
	// A password that has stopped working is not sent again.
	if (isRefused) logOut();
	if (!me || needsLogin || page.id !== "keys") dropScan();
	document.title = `${needsLogin ? "Log in" : page.title} · Clockwise`;
	if (needsLogin) return loginPage(!isRefused);
	if (!me)
		return h(
			"main.login",
			when(session, () => null),
		);
	const refusal = h("div.card", forbidden("This page needs the rights of the role ", h("code", page.role), "."));
	return shell(pages, page, me, page.may(me) ? page.view(me) : refusal);
}

const root = /** @type {HTMLElement} */ (document.getElementById("console"));
/** The page, and the server or key whose details stand at its top. */
let place = "";

drawWith(() => {
	patch(root, [view()]);
	dropUnused();
	const { page, parameters } = route();
	const next = [page, page === "servers" && parameters.server, parameters.in].join();
	if (place && next !== place) {
		scrollTo(0, 0);
		// The link that was followed may be gone.
		if (document.activeElement === document.body) root.querySelector("main")?.focus({ preventScroll: true });
	}
	place = next;
});
addEventListener("hashchange", redraw);
