// Commands to copy. The console only reads, so each action is a line for a terminal.

import { h, redraw } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { quoted } from "../lib/text.js";
import { icon } from "./icons.js";

/** @import { Child } from "../lib/dom.js" */

const COPIED_MS = 2000;

/** The line that was just copied. */
let copied = "";

/** The flags that reach this cluster as this user. The password is left to `CLOCKWISE_PASSWORD`. @param {string} [address] */
export function connection(address) {
	const me = live("session").data;
	if (!me) return [];
	return [
		"--server",
		address ?? me.address,
		...(me.tls ? ["--tls"] : []),
		...(me.user === "default" ? [] : [`--user=${me.user}`]),
	];
}

/** @param {string[]} words */
export function shellLine(words) {
	return words.map(quoted).join(" ");
}

/** A command of `clockwise` for this cluster. @param {string} label @param {string[]} words */
export function clockwise(label, words, flags = connection()) {
	return command(label, shellLine(["clockwise", ...words, ...flags]));
}

/** The same, for those who may change the cluster. @param {string} label @param {string[]} words */
export function action(label, ...words) {
	return live("session").data?.may.administer && clockwise(label, words);
}

/** @param {string | null} label @param {string} line */
export function command(label, line) {
	const onclick = (/** @type {MouseEvent} */ event) => copy(line, /** @type {Element} */ (event.currentTarget));
	const isCopied = copied === line;
	const button = h(
		"button",
		{ type: "button", "aria-label": isCopied ? "Copied" : `Copy: ${label ?? line}`, onclick },
		icon(isCopied ? "good" : "copy"),
		isCopied ? "Copied" : "Copy",
	);
	// Each word is a box, so that no line breaks inside a flag.
	const words = line.split(/( +)/).map((part, at) => (at % 2 === 0 ? h("span", part) : part));
	return h("div.command", label && h("span.label", label), h("div", h("code", words), button));
}

/** @param {Child[]} commands */
export function commands(...commands) {
	return commands.some(Boolean) && h("footer.commands", commands);
}

/** @param {string} line @param {Element} button */
async function copy(line, button) {
	try {
		await navigator.clipboard.writeText(line);
	} catch {
		// Pages without TLS have no `clipboard`, except on localhost. If this fails too, the line stays selected.
		getSelection()?.selectAllChildren(button.previousElementSibling ?? button);
		if (!document.execCommand("copy")) return;
	}
	copied = line;
	redraw();
	setTimeout(() => {
		if (copied === line) copied = "";
		redraw();
	}, COPIED_MS);
}
