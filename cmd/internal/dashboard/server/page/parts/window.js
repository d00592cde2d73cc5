// Long lists have elements only for the rows that can be seen, and a few more.
import { useState } from '../ui.js';

const spare = 15;

// Returns the rows from first to before last, the heights in pixels of what is left out, and the handler for the
// scrolling element, which is never higher than the window.
export function useWindow(length, rowHeight) {
  const [top, setTop] = useState(0);
  const visible = Math.ceil(innerHeight / rowHeight);
  const first = Math.max(0, Math.min(top, length - visible) - spare);
  const last = Math.min(length, first + visible + 2 * spare);
  return {
    first,
    last,
    before: first * rowHeight,
    after: (length - last) * rowHeight,
    onScroll: (event) => setTop(Math.floor(event.currentTarget.scrollTop / rowHeight)),
  };
}
