// Shows a terminal that the server emulates, and sends it keys. The rows are plain text in the document, so selection,
// search and screen readers are the browser's own. A text field at the cursor takes what is typed or composed.
import { t } from '../texts.js';
import { terminalSocket } from '../session.js';
import { encodeKey, encodeMouse, encodePaste } from './keys.js';

// These are described in terminal_frame.go.
/** @typedef {{Text: string, Cells?: number, Color?: string, Background?: string, Class?: string}} Run */
/** @typedef {{Runs?: Run[], Wrapped?: boolean}} Row */
/**
 * @typedef {{Rows: Record<number, Row>, Scrolled: number, Height: number, Forget?: boolean, X: number, Y: number,
 *   Cursor: string, Alternate?: boolean, Modes: import('./keys.js').Modes}} Frame
 */

const scrollback = 5000;
const maxAnnounced = 50;
const pausePerRow = 0.3; // milliseconds until the next painting; a few times what a row costs

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} name
 * @param {Partial<HTMLElementTagNameMap[K]>} [properties]
 * @returns {HTMLElementTagNameMap[K]}
 */
const create = (name, properties) => Object.assign(document.createElement(name), properties);

/** @param {Run} run */
function drawRun({ Text, Cells, Color = '', Background = '', Class = '' }) {
  const span = create('span', { textContent: Text, className: Cells ? `${Class} cells${Cells}` : Class });
  Object.assign(span.style, { color: Color, backgroundColor: Background });
  return span;
}

/**
 * Returns the selected text, with the rows of a wrapped line joined.
 * @param {Selection} selection
 */
function selectedText(selection) {
  const copy = selection.getRangeAt(0).cloneContents();
  for (const row of [...copy.querySelectorAll('.row')].slice(0, -1)) if (!row.matches('.wrapped')) row.append('\n');
  return copy.textContent ?? '';
}

/**
 * Runs a command in a task, with its terminal in element.
 * @param {HTMLElement} element
 * @param {{task: string, command: string, reader: boolean}} session with reader, new text is announced
 * @param {{ended: (sentence: string) => void, leave: () => void}} events leave is for the keys that leave the terminal
 * @returns {() => void} closes the terminal
 */
export function attach(element, { task, command, reader }, { ended, leave }) {
  const view = create('div', { className: 'view', tabIndex: 0, role: 'group', ariaLabel: t.terminal.screen });
  const [sheet, lines, cell] = ['sheet', 'lines', 'cell'].map((className) => create('div', { className }));
  const input = create('textarea', {
    ariaLabel: t.terminal.input, placeholder: ' ', spellcheck: false, autocapitalize: 'off',
  });
  const announced = create('div', { className: 'announced', role: 'log' });
  sheet.append(lines, input, cell);
  view.append(sheet);
  element.replaceChildren(view, ...(reader ? [announced] : []));

  /** @type {{element?: HTMLElement, changed?: Row}[]} the scrollback, and from top on the screen */
  const rows = [];
  let top = 0;
  /** @type {Frame} */
  let state = { Rows: {}, Scrolled: 0, Height: 0, X: 0, Y: 0, Cursor: '', Modes: {} };
  let [painting, pause] = [false, 0];

  /** @param {Frame} frame */
  function take(frame) {
    state = frame;
    const length = top + frame.Scrolled + frame.Height;
    while (rows.length < length) rows.push({});
    for (const [i, row] of Object.entries(frame.Rows)) rows[top + Number(i)].changed = row;
    top += frame.Scrolled;
    // In a flood, rows pass without being painted. Otherwise Ctrl-C would wait behind all of them.
    if (!painting) setTimeout(paint, pause);
    painting = true;
    if (frame.Forget || top > 2 * scrollback) forget(frame.Forget ? top : top - scrollback);
    for (const { element } of rows.splice(top + frame.Height)) element?.remove();
  }

  /** @param {number} count */
  function forget(count) {
    for (const { element } of rows.splice(0, count)) element?.remove();
    top -= count;
  }

  function paint() {
    forget(Math.max(0, top - scrollback));
    [painting, pause] = [false, 0];
    for (const row of rows) {
      const element = (row.element ??= lines.appendChild(create('div', { className: 'row' })));
      if (!row.changed) continue;
      const before = element.textContent ?? '';
      element.replaceChildren(...(row.changed.Runs ?? []).map(drawRun));
      element.classList.toggle('wrapped', Boolean(row.changed.Wrapped));
      if (reader) announce(before, element.textContent ?? '');
      row.changed = undefined;
      pause += pausePerRow;
    }
    input.className = state.Cursor;
    Object.assign(input.style, { left: `${state.X}ch`, bottom: `${state.Height - 1 - state.Y}lh` });
    view.classList.toggle('alternate', Boolean(state.Alternate));
  }

  /** @type {(before: string, now: string) => void} */
  const announce = (before, now) => {
    const news = now.startsWith(before) ? now.slice(before.length) : now;
    if (news.trim()) announced.append(create('div', { textContent: news }));
    if (announced.childElementCount > maxAnnounced) announced.firstChild?.remove();
  };

  const socket = terminalSocket(task, command);
  /** @param {object} message */
  const send = (message) => socket.readyState === WebSocket.OPEN && socket.send(JSON.stringify(message));
  /** @param {string} keys */
  const type = (keys) => {
    keys.match(/.{1,8000}/gsu)?.forEach((Keys) => send({ Keys }));
    view.scrollTop = 0; // the end, as the view is a reversed column
  };
  const focus = () => input.focus({ preventScroll: true });
  const cellSize = () => {
    const { width, height } = cell.getBoundingClientRect();
    return { width: width / 100, height };
  };
  const observer = new ResizeObserver(() => {
    const { width, height } = cellSize();
    if (height) send({ Rows: Math.round(view.clientHeight / height), Columns: Math.floor(view.clientWidth / width) });
  });
  let end = t.terminal.lost;
  socket.onopen = () => {
    observer.observe(view);
    focus();
  };
  socket.onmessage = ({ data }) => {
    const message = JSON.parse(data);
    if (message.Done) end = message.Error ?? t.terminal.ended;
    else take(message);
  };
  socket.onclose = () => ended(end);

  const selection = () => {
    const all = getSelection();
    return all && !all.isCollapsed && lines.contains(all.anchorNode) ? all : undefined;
  };
  view.onkeydown = (event) => {
    const { key, ctrlKey, shiftKey, metaKey } = event;
    if (event.isComposing || event.keyCode === 229 || metaKey || /^(Shift|Control|Alt)/.test(key)) return;
    if (ctrlKey && !event.altKey && /^(c|Insert)$/i.test(key) && (shiftKey || selection())) {
      document.execCommand('copy');
      focus(); // ends the selection, so the next Ctrl-C interrupts
    } else if (shiftKey && key === 'Escape') {
      leave();
    } else if (shiftKey && key.startsWith('Page')) {
      view.scrollBy(0, key === 'PageUp' ? -view.clientHeight : view.clientHeight);
    } else {
      focus();
      const keys = encodeKey(event, state.Modes);
      if (!keys) return; // a text, a paste or a shortcut of the browser
      type(keys);
    }
    event.preventDefault();
  };
  const typed = () => {
    type(input.value.replaceAll('\n', '\r'));
    input.value = '';
  };
  input.addEventListener('input', (event) => /** @type {InputEvent} */ (event).isComposing || typed());
  input.addEventListener('compositionend', typed);
  view.onpaste = (event) => {
    event.preventDefault();
    type(encodePaste(event.clipboardData?.getData('text/plain') ?? '', state.Modes));
  };
  view.oncopy = (event) => {
    const selected = selection();
    if (!selected) return;
    event.preventDefault();
    event.clipboardData?.setData('text/plain', selectedText(selected));
  };

  /** @param {MouseEvent} event */
  const pointed = (event) => {
    const [{ width, height }, { left, bottom }] = [cellSize(), lines.getBoundingClientRect()];
    const at = [(event.clientX - left) / width, rows.length - top - (bottom - event.clientY) / height];
    const keys = encodeMouse(event, at.map((n) => Math.max(1, Math.ceil(n))), state.Modes, state.Alternate);
    if (!keys) return;
    event.preventDefault();
    type(keys);
  };
  for (const name of /** @type {const} */ (['mousedown', 'mouseup', 'mousemove', 'wheel'])) {
    view.addEventListener(name, pointed);
  }
  view.onclick = () => selection() || focus();
  // The browser's menu has Paste only over a text field, so the field covers the terminal until the menu is open.
  view.onpointerdown = (event) => void sheet.classList.toggle('menu', event.button === 2 && !selection());
  view.oncontextmenu = () => void setTimeout(() => sheet.classList.remove('menu'));

  return () => {
    socket.onclose = socket.onmessage = null;
    socket.close();
    observer.disconnect();
  };
}
