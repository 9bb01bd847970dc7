// The page and its parameters. They are in the fragment of the URL, so that links, reloads and the back button work.

import { queryText } from "./http.js";

/** @import { Query } from "./http.js" */

export function route() {
	const [path, ...query] = location.hash.replace(/^#\/?/, "").split("?");
	return { page: path, parameters: Object.fromEntries(new URLSearchParams(query.join("?"))) };
}

/** @param {string} page @param {Query} parameters */
export function linkTo(page, parameters = {}) {
	return `#/${page}${queryText(parameters)}`;
}

/** A link to this page with some parameters changed. @param {Query} changes */
export function linkWith(changes) {
	const { page, parameters } = route();
	return linkTo(page, { ...parameters, ...changes });
}

/** The fields of a form that is being submitted. The browser does not send it. @param {SubmitEvent} event */
export function submitted(event) {
	event.preventDefault();
	const fields = [...new FormData(/** @type {HTMLFormElement} */ (event.target))];
	return Object.fromEntries(fields.map(([name, value]) => [name, String(value)]));
}
