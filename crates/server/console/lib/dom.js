// Describes elements, and changes the page in place to match, so that focus and selection survive a refresh.
// A string always becomes a text node. Nothing here parses markup.

/** @typedef {string | number | boolean | null | undefined | ((event: never) => void)} Attribute */
/** @typedef {Record<string, Attribute>} Attributes */
/** @typedef {View | string | number | false | null | undefined | Children} Child */
/** @typedef {Child[]} Children */

const SVG = "http://www.w3.org/2000/svg";

/** The description of one element. */
export class View {
	/** @param {string} tag @param {Attributes} attributes @param {Children} children */
	constructor(tag, attributes, children) {
		this.tag = tag;
		this.attributes = attributes;
		this.children = children;
	}
}

/**
 * Describes an element, as in `h("a.quiet", { href }, "text")`. The attribute `key` identifies it among its siblings, `on…`
 * are listeners, and `--…` are CSS variables.
 * @param {string} selector @param {Attributes | Child} [first] @param {Children} children
 */
export function h(selector, first, ...children) {
	const [tag, ...classes] = selector.split(".");
	const isChild = typeof first !== "object" || first === null || first instanceof View || Array.isArray(first);
	const attributes = isChild ? {} : { ...first };
	attributes.class = [...classes, attributes.class].filter(Boolean).join(" ") || null;
	return new View(tag, attributes, isChild ? [first, ...children] : children);
}

/** @type {WeakMap<Node, { id: string, attributes: Attributes }>} */
const drawn = new WeakMap();

/** Makes the children of `parent` match. @param {Element} parent @param {Children} children */
export function patch(parent, children) {
	const old = new Map([...parent.childNodes].map((node) => [drawn.get(node)?.id, node]));
	const nodes = flatten(children, "").map(([id, child]) => {
		const node = old.get(id) ?? create(parent, child);
		old.delete(id);
		update(node, id, child);
		return node;
	});
	const kept = new Set(nodes);
	for (const node of [...parent.childNodes]) if (!kept.has(node)) node.remove();
	let next = parent.firstChild;
	for (const node of nodes) {
		// A node that is moved loses focus and selection, so its siblings move around it.
		if (node === next || isInUse(node)) next = node.nextSibling;
		else parent.insertBefore(node, next);
	}
}

/**
 * Without a key, a child is known by its position. Absent children keep theirs.
 * @param {Children} children @param {string} path @returns {[string, View | string][]}
 */
function flatten(children, path) {
	return children.flatMap((child, at) => {
		if (Array.isArray(child)) return flatten(child, `${path}${at}.`);
		if (child instanceof View) return [[`${path}${child.attributes.key ?? at} ${child.tag}`, child]];
		return child || child === 0 ? [[`${path}${at}`, String(child)]] : [];
	});
}

/** @param {Element} parent @param {View | string} child @returns {ChildNode} */
function create(parent, child) {
	if (typeof child === "string") return document.createTextNode(child);
	return document.createElementNS(child.tag === "svg" ? SVG : parent.namespaceURI, child.tag);
}

/** @param {ChildNode} node @param {string} id @param {View | string} child */
function update(node, id, child) {
	const before = drawn.get(node)?.attributes ?? {};
	const attributes = typeof child === "string" ? {} : child.attributes;
	drawn.set(node, { id, attributes });
	if (typeof child === "string") {
		if (node.nodeValue !== child) node.nodeValue = child;
	} else if (node instanceof HTMLElement || node instanceof SVGElement) {
		patch(node, child.children);
		for (const name of Object.keys({ ...before, ...attributes })) {
			if (name !== "key" && before[name] !== attributes[name]) set(node, name, attributes[name]);
		}
	}
}

/** @param {HTMLElement | SVGElement} element @param {string} name @param {Attribute} value */
function set(element, name, value) {
	const isField = element instanceof HTMLInputElement || element instanceof HTMLSelectElement;
	if (name.startsWith("on")) Reflect.set(element, name, value);
	else if (name.startsWith("--")) element.style.setProperty(name, String(value ?? ""));
	else if (name === "value" && isField) element.value = String(value ?? "");
	else if (value === null || value === undefined || value === false) element.removeAttribute(name);
	else element.setAttribute(name, value === true ? "" : String(value));
}

/** @param {Node} node */
function isInUse(node) {
	const selection = getSelection();
	return node.contains(document.activeElement) || (selection?.type === "Range" && node.contains(selection.anchorNode));
}

let draw = () => {};
let isDue = false;

/** Names the function that draws the whole console. @param {() => void} drawAll */
export function drawWith(drawAll) {
	draw = drawAll;
	redraw();
}

/** Draws the console again before the next frame. */
export function redraw() {
	if (isDue) return;
	isDue = true;
	requestAnimationFrame(() => {
		isDue = false;
		draw();
	});
}
