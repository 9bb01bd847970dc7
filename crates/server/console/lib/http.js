// Requests to the server, and the login that they carry.

/** @import { Routes } from "../api" */
/** @typedef {Record<string, string | number | Uint8Array | null | undefined>} Query */

const TIMEOUT_MS = 6000;
/** Reports about keys read the disks of all servers. */
const KEYS_TIMEOUT_MS = 30000;
const LOGIN = "clockwise-login";

/** A request that has failed. `status` is 0 if the server did not answer. */
export class Failure extends Error {
	/** @param {number} status @param {string} message */
	constructor(status, message) {
		super(message);
		this.status = status;
	}

	/** @param {unknown} error */
	static from(error) {
		return error instanceof Failure ? error : new Failure(0, "The server does not answer.");
	}
}

/** Browsers refuse storage if the user blocks site data. @param {"localStorage" | "sessionStorage"} kind */
export function storage(kind) {
	try {
		return window[kind];
	} catch {
		return null;
	}
}

let authorization = storage("sessionStorage")?.getItem(LOGIN) ?? null;

/** Whether requests carry a password. */
export function hasLogin() {
	return authorization !== null;
}

/** Checks a password, and keeps it until the tab is closed. @param {string} user @param {string} password */
export async function logIn(user, password) {
	const header = `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
	await get("session", {}, header);
	authorization = header;
	storage("sessionStorage")?.setItem(LOGIN, header);
}

export function logOut() {
	authorization = null;
	storage("sessionStorage")?.removeItem(LOGIN);
}

/** The part of a URL from `?` on, without absent values. @param {Query} query */
export function queryText(query) {
	const pairs = Object.entries(query).flatMap(([name, value]) => {
		if (value === null || value === undefined || value === "") return [];
		if (typeof value !== "object") return `${new URLSearchParams({ [name]: String(value) })}`.replaceAll("+", "%20");
		return `${name}=${Array.from(value, (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("")}`;
	});
	return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

/**
 * @template {keyof Routes} R
 * @param {R} route @param {Query} query @returns {Promise<Routes[R]>}
 */
export async function get(route, query = {}, header = authorization) {
	// The URL is relative, so that a proxy may put a prefix in front.
	const response = await fetch(`v1/${route}${queryText(query)}`, {
		headers: header ? { authorization: header } : {},
		// Browsers send a client certificate only with credentials.
		credentials: "same-origin",
		signal: AbortSignal.timeout(route.startsWith("keys/") ? KEYS_TIMEOUT_MS : TIMEOUT_MS),
	});
	if (response.ok) return response.json();
	const body = await response.json().catch(() => null);
	// Any other body comes from a proxy that cannot reach the server.
	if (typeof body?.code !== "string") throw new Failure(0, `The server does not answer (HTTP ${response.status}).`);
	throw new Failure(response.status, String(body.message));
}
