// The history of a stack, as in `meshswarm stack history`.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { useLookup } from '../session.js';
import { Card, Dot } from './basics.js';
import { Action } from './confirm.js';
import { Table } from './table.js';

/** @typedef {Record<'Number' | 'Time' | 'User' | 'Outcome' | 'Images' | 'Notes' | 'Changes', string>} Deploy */
/** @typedef {{Name: string, Services: {ID: string, Updated: number, Update?: {State: string}}[]}} Stack */

const minute = 60e3;
/** @type {Record<string, string>} */
const tones = { succeeded: 'good', failed: 'bad', unfinished: 'warn', 'in progress': 'busy' };
const cut = (/** @type {string} */ text) => html`<span title=${text}>${text}</span>`;

/**
 * @param {Stack} stack
 * @param {Deploy} [newest]
 */
const columns = (stack, newest) => [
  { title: t.deploys.number, value: (/** @type {Deploy} */ d) => d.Number, width: 8 },
  { title: t.column.started, value: (/** @type {Deploy} */ d) => d.Time, width: 20, minor: true },
  { title: t.deploys.user, value: (/** @type {Deploy} */ d) => d.User, width: 9, minor: true },
  {
    title: t.deploys.outcome, value: (/** @type {Deploy} */ d) => d.Outcome, width: 13,
    show: (/** @type {Deploy} */ d) => html`<${Dot} tone=${tones[d.Outcome] ?? 'idle'} /> ${d.Outcome}`,
  },
  {
    title: t.deploys.changes, value: (/** @type {Deploy} */ d) => d.Changes,
    show: (/** @type {Deploy} */ d) => cut(d.Changes),
  },
  {
    title: t.deploys.images, value: (/** @type {Deploy} */ d) => d.Images, minor: true,
    show: (/** @type {Deploy} */ d) => cut(d.Images),
  },
  {
    title: t.deploys.notes, value: (/** @type {Deploy} */ d) => d.Notes, minor: true,
    show: (/** @type {Deploy} */ d) => cut(d.Notes),
  },
  {
    title: t.column.actions, width: 12,
    show: (/** @type {Deploy} */ d) => d.Number !== newest?.Number && html`
      <${Action} name="stack.rollback" of=${{ ...d, Name: stack.Name }} target=${stack.Name} value=${d.Number} />`,
  },
];

/** @param {{stack: Stack}} props */
export function Deploys({ stack }) {
  // Each answer may cost requests to registries, so it is read again when a service has changed, and otherwise rarely.
  const again = stack.Services.map((s) => `${s.ID} ${s.Updated} ${s.Update?.State}`).join();
  /** @type {{Value?: Deploy[], Error?: string}} */
  const { Value, Error: error } = useLookup('deploys', encodeURIComponent(stack.Name), { every: minute, again });
  return html`
    <${Card} title=${t.deploys.title}>
      <${Table} name=${t.deploys.title} rows=${(Value ?? []).map((d) => ({ ...d, ID: d.Number }))} filter=${false}
        empty=${error ?? t.table.loading} columns=${columns(stack, Value?.[0])} />
    <//>`;
}
