// The form for user and password.

import { h, redraw } from "../lib/dom.js";
import { Failure, logIn } from "../lib/http.js";
import { dropAll } from "../lib/live.js";
import { submitted } from "../lib/route.js";
import { message, notice } from "../parts/blocks.js";

let problem = "";
let busy = false;

/** @param {SubmitEvent} event */
async function onsubmit(event) {
	const { user, password } = submitted(event);
	if (busy) return;
	busy = true;
	problem = "";
	redraw();
	try {
		await logIn(user.trim(), password);
		if (location.hash === "#/login") location.hash = "";
		dropAll();
	} catch (error) {
		const failure = Failure.from(error);
		problem = failure.status === 401 ? "The user or the password is wrong" : failure.message;
	}
	busy = false;
	redraw();
}

/** @param {boolean} isOptional the console also works without a login */
export function loginPage(isOptional) {
	const user = { name: "user", placeholder: "default", autocomplete: "username", autocapitalize: "off", spellcheck: "false" };
	return h(
		"main.login",
		h(
			"form.card",
			{ onsubmit },
			h("img", { src: "ui/icon.svg", alt: "", width: 44, height: 44 }),
			h("h1", "Log in to Clockwise"),
			h("p.quiet", "With a user of the cluster at ", location.host),
			h("label.field", h("span", "User"), h("input", { ...user, autofocus: true })),
			h(
				"label.field",
				h("span", "Password"),
				h("input", { name: "password", type: "password", autocomplete: "current-password" }),
			),
			h("div", { role: "alert" }, problem && notice("bad", message(problem))),
			h("button.primary", busy ? "Logging in…" : "Log in"),
			isOptional && h("a", { href: "#/" }, "Back to the console"),
			!isSecureContext && notice("warn", "This connection has no TLS, so the password travels in plain text."),
		),
	);
}
