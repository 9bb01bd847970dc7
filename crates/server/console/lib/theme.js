// Light or dark: as the system prefers, unless the user has switched to the other.

import { redraw } from "./dom.js";
import { storage } from "./http.js";

const THEME = "clockwise-theme";
const system = matchMedia("(prefers-color-scheme: dark)");
const { dataset } = document.documentElement;

dataset.theme = storage("localStorage")?.getItem(THEME) ?? "";
system.addEventListener("change", redraw);

export function isDark() {
	return dataset.theme ? dataset.theme === "dark" : system.matches;
}

/** A switch back to the system's theme follows the system again. */
export function switchTheme() {
	const dark = !isDark();
	const theme = dark ? "dark" : "light";
	dataset.theme = dark === system.matches ? "" : theme;
	storage("localStorage")?.setItem(THEME, dataset.theme);
	redraw();
}
