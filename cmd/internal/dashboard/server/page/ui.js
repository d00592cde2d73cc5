// Keeps the document as the views describe it. A component is a function from properties to a description (see
// template.js), with hooks for what it remembers. A child keeps its element and its state while it has the same type,
// and the same key or else the same position.
import { Tag } from './template.js';

export { html } from './template.js';

/** @import { Component, Props } from './template.js' */

/**
 * What has been drawn for a tag. An element or a text has a node; a component has only those of its children.
 * @typedef {object} Part
 * @property {Tag} tag
 * @property {Part} [parent]
 * @property {Element} host the element that the part's nodes are in
 * @property {Element | Text} [node]
 * @property {(Part | undefined)[]} children
 * @property {Hook[]} hooks
 * @property {(error: unknown) => void} [caught] takes the errors of the parts below
 * @property {boolean} [removed]
 */

/** @typedef {{value?: any, inputs?: unknown[], cleanUp?: unknown}} Hook */

const svg = 'http://www.w3.org/2000/svg';
/** @type {Component} */
const List = ({ children }) => children;
/** @type {WeakMap<Element, Part>} */
const roots = new WeakMap();
/** @type {Set<Part>} components whose state has changed */
const stale = new Set();
/** @type {(() => void)[]} */
const effects = [];
/** @type {{part: Part, hooks: number}} the component that is being called, and how many hooks it has used */
let running;

/**
 * Draws a description into an element, as a change of what was last drawn there.
 * @param {unknown} description
 * @param {Element} host
 */
export function render(description, host) {
  const tag = new Tag(List, { children: description });
  const root = roots.get(host) ?? { tag, host, children: [], hooks: [] };
  roots.set(host, Object.assign(root, { tag }));
  stale.add(root);
  settle();
}

// Draws the stale components and runs their effects, until these change no more state.
function settle() {
  for (const part of stale) {
    draw(part, part.tag);
    let outer = part;
    while (!outer.node && outer.parent) outer = outer.parent;
    arrange(part.host, outer);
    for (const effect of effects.splice(0)) effect();
  }
}

/**
 * @param {Part} part
 * @param {Tag} tag
 */
function draw(part, tag) {
  const { type, props } = tag;
  const before = part.node ? part.tag.props : {};
  part.tag = tag;
  if (typeof type === 'function') {
    stale.delete(part);
    running = { part, hooks: 0 };
    guarded(part, () => drawChildren(part, part.host, type(props)));
  } else if (type === '#text') {
    part.node ??= new Text();
    if (props.text !== before.text) part.node.nodeValue = props.text;
  } else {
    const drawing = type === 'svg' || part.host.namespaceURI === svg;
    part.node ??= drawing ? document.createElementNS(svg, type) : document.createElement(type);
    const element = /** @type {HTMLInputElement} */ (part.node);
    for (const name in { ...before, ...props }) if (props[name] !== before[name]) set(element, name, props, before);
    drawChildren(part, element, props.children);
    arrange(element, part);
    // The user changes these, too. An equal value is not set again, which would move the caret.
    if (props.value !== undefined && element.value !== String(props.value)) element.value = props.value;
    if (props.checked !== undefined) element.checked = props.checked;
  }
}

/**
 * @param {Part} parent
 * @param {Element} host
 * @param {unknown} description
 */
function drawChildren(parent, host, description) {
  const unused = new Set(parent.children);
  const keyed = new Map(parent.children.map((part) => [part?.tag.props.key, part]));
  parent.children = (Array.isArray(description) ? description : [description]).map((child, i) => {
    if (child === undefined || child === null || typeof child === 'boolean') return undefined;
    let tag = child;
    if (Array.isArray(child)) tag = new Tag(List, { children: child });
    else if (!(child instanceof Tag)) tag = new Tag('#text', { text: String(child) });
    const { key } = tag.props;
    const old = key === undefined ? parent.children[i] : keyed.get(key);
    const kept = old && old.tag.type === tag.type && old.tag.props.key === key && unused.delete(old);
    const part = kept ? old : { tag, parent, host, children: [], hooks: [] };
    if (!kept || old.tag !== tag) draw(part, tag); // the same tag, as from useMemo, has nothing new
    return part;
  });
  unused.forEach(remove);
}

/** @param {Part | undefined} part */
function remove(part) {
  if (!part) return;
  part.removed = true;
  stale.delete(part);
  part.hooks.forEach((hook) => guarded(part, () => cleanUp(hook)));
  part.node?.remove();
  const { ref } = part.tag.props;
  if (ref && ref.current === part.node) ref.current = undefined;
  part.children.forEach(remove);
}

/**
 * Puts the nodes of a part's children in order. The node with the focus would lose it, so the others move around it.
 * @param {Element} host
 * @param {Part} parent
 */
function arrange(host, parent) {
  let next = host.firstChild;
  /** @param {Part | undefined} part */
  const place = (part) => {
    const node = part?.node;
    if (!node) part?.children.forEach(place);
    else if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else host.insertBefore(node, next);
  };
  parent.children.forEach(place);
}

/**
 * @param {HTMLElement} element
 * @param {string} name
 * @param {Props} props
 * @param {Props} before
 */
function set(element, name, props, before) {
  const value = props[name];
  if (['children', 'key', 'value', 'checked'].includes(name)) return;
  if (name === 'ref') {
    if (value) value.current = element;
  } else if (name === 'style') { // the content security policy forbids the attribute
    for (const property in { ...before.style, ...value }) element.style.setProperty(property, value?.[property] ?? '');
  } else if (name.startsWith('on')) {
    element.removeEventListener(name.slice(2).toLowerCase(), before[name]);
    element.addEventListener(name.slice(2).toLowerCase(), value);
  } else if (typeof value === 'boolean' && !/^aria-|^spellcheck$/.test(name)) {
    element.toggleAttribute(name, value);
  } else if (value === undefined || value === null) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value);
  }
}

/**
 * Runs a component's code. An error goes to the nearest boundary above it, or else to the console.
 * @param {Part} part
 * @param {() => void} code
 */
function guarded(part, code) {
  try {
    code();
  } catch (error) {
    let above = part.parent;
    while (above && !above.caught) above = above.parent;
    (above?.caught ?? reportError)(error);
  }
}

/** @param {Hook} hook */
function cleanUp(hook) {
  if (typeof hook.cleanUp === 'function') hook.cleanUp();
  hook.cleanUp = undefined;
}

/**
 * Returns what compute returned, and calls it again when one of the inputs has changed.
 * @template T
 * @param {(hook: Hook) => T} compute
 * @param {unknown[]} inputs
 * @returns {T}
 */
export function useMemo(compute, inputs) {
  const hook = (running.part.hooks[running.hooks++] ??= {});
  if (!hook.inputs?.every((input, i) => Object.is(input, inputs[i]))) hook.value = compute(hook);
  hook.inputs = inputs;
  return hook.value;
}

/**
 * Returns the same object each time. As the ref of a tag, it has the element while that exists.
 * @template T
 * @param {T} [current]
 * @returns {{current: T | undefined}}
 */
export const useRef = (current) => useMemo(() => ({ current }), []);

/**
 * Returns a value, and a function that takes the next one or a function from the present one to the next.
 * @template T
 * @param {T} first
 * @returns {[T, (next: T | ((now: T) => T)) => void]}
 */
export function useState(first) {
  const { part } = running;
  const state = useMemo(() => ({
    value: first,
    /** @param {any} next */
    set(next) {
      const value = typeof next === 'function' ? next(state.value) : next;
      if (Object.is(value, state.value) || part.removed) return;
      state.value = value;
      stale.add(part);
      queueMicrotask(settle);
    },
  }), []);
  return [state.value, state.set];
}

/**
 * Runs effect once the document has been changed, before it is painted, and again when one of the inputs has changed.
 * A function that it returns is called before the next run, and when the component is removed.
 * @param {() => unknown} effect
 * @param {unknown[]} inputs
 */
export function useEffect(effect, inputs) {
  const { part } = running;
  useMemo((hook) => effects.push(() => guarded(part, () => {
    cleanUp(hook);
    hook.cleanUp = effect();
  })), inputs);
}

/**
 * Returns the error of a component below this one, once there is one.
 * @returns {unknown}
 */
export function useErrorBoundary() {
  const [error, setError] = useState(/** @type {unknown} */ (undefined));
  running.part.caught = error ? undefined : (thrown) => {
    reportError(thrown);
    setError(thrown);
  };
  return error;
}
