// A table that can be filtered and sorted, for any number of rows.
import { html, useMemo } from '../ui.js';
import { t } from '../texts.js';
import { compareNames } from '../model.js';
import { useParameter } from '../route.js';
import { Empty } from './basics.js';
import { useWindow } from './window.js';

const rowHeight = 40; // as in parts.css
// Up to this many rows wrap their text. A longer table draws only the rows in view, and scrolls sideways instead.
const maxWrapped = 200;
// A longer text may also break within a word.
const maxUnbroken = 16;

// Each row has an ID. A column has a title, value(row) to sort and filter by, and optionally show(row) and number
// (to the right, largest first). A table without filter is short.
export function Table({ name, rows, columns, empty = t.table.none, filter = true, tools }) {
  const [query, setQuery] = useParameter(name.toLowerCase());
  const [by, setBy] = useParameter(`${name.toLowerCase()}-order`);
  const order = by ? { title: by.replace(/^-/, ''), down: by.startsWith('-') } : undefined;
  const setOrder = ({ title, down }) => setBy(`${down ? '-' : ''}${title}`);
  const shown = sorted(matching(rows, columns, query), columns, order);
  return html`
    ${(filter || tools) && html`
      <div class="tools">
        ${filter && html`<input type="search" placeholder=${t.table.filter(name)} aria-label=${t.table.filter(name)}
          value=${query} onInput=${(e) => setQuery(e.target.value)} />`}
        ${tools}
        ${rows.length > 0 && html`<span class="muted end">${t.table.shown(shown.length, rows.length)}</span>`}
      </div>`}
    ${shown.length
      ? html`<${Rows} name=${name} rows=${shown} columns=${columns} order=${order} setOrder=${setOrder} />`
      : html`<${Empty}>${rows.length ? t.table.noMatch : empty}<//>`}`;
}

// A filter matches a text that has all of its words.
export const wordsOf = (query) => query.toLowerCase().split(/\s+/).filter(Boolean);

function matching(rows, columns, query) {
  const words = wordsOf(query);
  if (!words.length) return rows;
  const texts = columns.filter((c) => c.value && !c.number);
  return rows.filter((row) => {
    const text = texts.map((c) => c.value(row)).join(' ').toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

function sorted(rows, columns, order) {
  const column = columns.find((c) => c.title === order?.title);
  if (!column) return rows;
  const compare = column.number ? (a, b) => (a ?? -1) - (b ?? -1) : (a, b) => compareNames(a ?? '', b ?? '');
  return rows
    .map((row) => [column.value(row), row])
    .sort(([a], [b]) => (order.down ? compare(b, a) : compare(a, b)))
    .map(([, row]) => row);
}

const classOf = (c) => `${c.number ? 'number' : ''} ${c.value ? '' : 'row-buttons'}`;
const gap = (height) => height > 0 && html`<tr aria-hidden="true" style=${{ height: `${height}px` }} />`;

function Rows({ name, rows, columns, order, setOrder }) {
  const inView = useWindow(rows.length, rowHeight);
  const wraps = rows.length <= maxWrapped;
  const view = wraps ? { first: 0, last: rows.length } : inView;
  const heading = (c) => {
    const active = order?.title === c.title;
    const sort = (event) => {
      event.target.closest('.rows').scrollTop = 0;
      setOrder({ title: c.title, down: active ? !order.down : Boolean(c.number) });
    };
    return html`
      <th scope="col" class=${classOf(c)} aria-sort=${active ? (order.down ? 'descending' : 'ascending') : undefined}>
        ${c.value ? html`<button onClick=${sort}>${c.title}</button>` : c.title}
      </th>`;
  };
  return html`
    <div class="rows ${wraps ? 'wraps' : ''}" role="group" aria-label=${t.table.list(name)} tabindex="0"
      onScroll=${inView.onScroll}>
      <table aria-label=${name} aria-rowcount=${rows.length + 1}>
        <thead><tr aria-rowindex="1">${columns.map(heading)}</tr></thead>
        <tbody>
          ${gap(view.before)}
          ${rows.slice(view.first, view.last).map((row, i) => html`
            <${Row} key=${row.ID} row=${row} columns=${columns} index=${view.first + i + 2} />`)}
          ${gap(view.after)}
        </tbody>
      </table>
    </div>`;
}

// Scrolling draws only the rows that come into view. Views make their columns anew whenever they are drawn.
function Row({ row, columns, index }) {
  const cell = (c) => html`
    <td class=${classOf(c)} data-title=${c.title}>
      <div class=${c.value?.(row)?.length > maxUnbroken ? 'long' : ''}>${(c.show ?? c.value)(row) || '–'}</div>
    </td>`;
  return useMemo(() => html`<tr aria-rowindex=${index}>${columns.map(cell)}</tr>`, [row, columns, index]);
}

// A column with a number in a format.
export const numberColumn = (title, value, format, more) =>
  ({ title, value, show: (row) => format(value(row)), number: true, ...more });
