// The history of a stack, as in `meshswarm stack history`.
import { html, useEffect, useState } from '../ui.js';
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

/**
 * @param {Stack} stack
 * @param {Deploy} [newest]
 */
const columns = (stack, newest) => [
  { title: t.deploys.number, value: (/** @type {Deploy} */ d) => d.Number },
  { title: t.column.started, value: (/** @type {Deploy} */ d) => d.Time },
  { title: t.deploys.user, value: (/** @type {Deploy} */ d) => d.User },
  {
    title: t.deploys.outcome, value: (/** @type {Deploy} */ d) => d.Outcome,
    show: (/** @type {Deploy} */ d) => html`<${Dot} tone=${tones[d.Outcome] ?? 'idle'} /> ${d.Outcome}`,
  },
  { title: t.deploys.changes, value: (/** @type {Deploy} */ d) => d.Changes },
  { title: t.deploys.images, value: (/** @type {Deploy} */ d) => d.Images },
  { title: t.deploys.notes, value: (/** @type {Deploy} */ d) => d.Notes },
  {
    title: t.column.actions,
    show: (/** @type {Deploy} */ d) => d.Number !== newest?.Number && d.Outcome !== 'failed' && html`
      <${Action} name="stack.rollback" of=${{ ...d, Name: stack.Name }} target=${stack.Name} value=${d.Number} />`,
  },
];

/** @param {{stack: Stack}} props */
export function Deploys({ stack }) {
  // Each answer may cost requests to registries, so it is read again when a service has changed, and otherwise rarely.
  const again = stack.Services.map((s) => `${s.ID} ${s.Updated} ${s.Update?.State}`).join();
  const [isBusy, setBusy] = useState(false);
  const every = isBusy ? 3000 : minute;
  /** @type {{Value?: Deploy[], Error?: string}} */
  const { Value, Error: error } = useLookup('deploys', encodeURIComponent(stack.Name), { every, again });
  useEffect(() => setBusy(Value?.[0]?.Outcome === 'in progress'), [Value]);
  return html`
    <${Card} title=${t.deploys.title}>
      <${Table} name=${t.deploys.title} rows=${(Value ?? []).map((d) => ({ ...d, ID: d.Number }))} filter=${false}
        empty=${error ?? (Value ? t.table.none : t.table.loading)} columns=${columns(stack, Value?.[0])} />
    <//>`;
}
