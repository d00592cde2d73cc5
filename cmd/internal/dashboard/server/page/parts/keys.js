// What xterm sends to a program for keys, pasted text and the mouse.

/** @typedef {Record<number, boolean>} Modes the private modes that the program has set, by their numbers */

const mode = { cursorKeys: 1, clicks: 1000, drags: 1002, moves: 1003, sgrMouse: 1006, bracketedPaste: 2004 };
/** @type {Record<string, string>} */
const lettered = {
  ArrowUp: 'A', ArrowDown: 'B', ArrowRight: 'C', ArrowLeft: 'D', Home: 'H', End: 'F',
  F1: 'P', F2: 'Q', F3: 'R', F4: 'S',
};
/** @type {Record<string, number>} */
const numbered = {
  Insert: 2, Delete: 3, PageUp: 5, PageDown: 6, F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21, F11: 23, F12: 24,
};
/** @type {Record<string, string>} */
const single = { Enter: '\r', Tab: '\t', Backspace: '\x7f', Escape: '\x1b' };
/** @type {Record<string, string>} */
const withControl = { ' ': '\0', Backspace: '\b', 2: '\0', 6: '\x1e', '/': '\x1f', '?': '\x7f' };

/**
 * @param {Pick<KeyboardEvent, 'key'> & Partial<KeyboardEvent>} event
 * @param {Modes} modes
 * @returns {string} nothing for a key that is left to the browser, such as one that types a text
 */
export function encodeKey({ key, code = '', shiftKey, altKey, ctrlKey }, modes) {
  const modifiers = (shiftKey ? 1 : 0) + (altKey ? 2 : 0) + (ctrlKey ? 4 : 0);
  const suffix = modifiers ? `;${modifiers + 1}` : '';
  if (key in lettered) {
    if (modifiers) return `\x1b[1${suffix}${lettered[key]}`;
    return `\x1b${modes[mode.cursorKeys] || key.startsWith('F') ? 'O' : '['}${lettered[key]}`;
  }
  if (key in numbered) return key === 'Insert' && shiftKey ? '' : `\x1b[${numbered[key]}${suffix}~`;
  if (key === 'Tab' && shiftKey) return '\x1b[Z';
  const escape = altKey ? '\x1b' : '';
  if (key in single) return escape + ((ctrlKey && withControl[key]) || single[key]);
  // AltGr, which Windows reports as Ctrl and Alt, and a Mac's Option key type characters.
  if (key.length > 1 || (altKey && (ctrlKey ? !/[a-z]/i.test(key) : /Mac/.test(navigator.platform)))) return '';
  if (!ctrlKey) return altKey ? escape + key : '';
  const latin = key > '~' && code.startsWith('Key') ? code[3] : key; // on a Cyrillic or Greek keyboard
  if (shiftKey && /[a-z]/i.test(latin)) return '';
  return /[@-_a-z]/.test(latin) ? escape + String.fromCharCode(latin.charCodeAt(0) & 31) : (withControl[key] ?? '');
}

/**
 * @param {string} text
 * @param {Modes} modes
 */
export function encodePaste(text, modes) {
  // With an escape character, a text could end the brackets and go on as keys.
  const plain = text.replace(/\r?\n/g, '\r').replace(/[^\t\r\P{Cc}]/gu, '');
  return plain && modes[mode.bracketedPaste] ? `\x1b[200~${plain}\x1b[201~` : plain;
}

/**
 * @param {MouseEvent} event
 * @param {number[]} at the column and the row, from 1
 * @param {Modes} modes
 * @param {boolean} [alternate] on the alternate screen, the wheel stands for the arrow keys
 * @returns {string} nothing if the event is the browser's, as it always is with Shift
 */
export function encodeMouse(event, at, modes, alternate) {
  const wheel = event instanceof WheelEvent ? Math.sign(event.deltaY) : 0;
  if (event.shiftKey || (event.type === 'wheel' && !wheel)) return '';
  if (!modes[mode.sgrMouse] || !(modes[mode.clicks] || modes[mode.drags] || modes[mode.moves])) {
    return wheel && alternate ? encodeKey({ key: wheel < 0 ? 'ArrowUp' : 'ArrowDown' }, modes) : '';
  }
  let button = wheel ? 64 + Number(wheel > 0) : event.button;
  if (event.type === 'mousemove') {
    if (!modes[mode.moves] && !(modes[mode.drags] && event.buttons)) return '';
    button = 32 + ([3, 0, 2][event.buttons] ?? 1);
  }
  button += (event.altKey ? 8 : 0) + (event.ctrlKey ? 16 : 0);
  return `\x1b[<${button};${at.join(';')}${event.type === 'mouseup' ? 'm' : 'M'}`;
}
