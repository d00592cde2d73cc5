// The receivers of notifications, as in `meshswarm notify ls`.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { duration } from '../format.js';
import { useLookup } from '../session.js';
import { Ago, Card, Dot, Page } from '../parts/basics.js';
import { Table, numberColumn } from '../parts/table.js';

/**
 * @typedef {{Name: string, Type: string, Grace?: number, Ping?: number, Created: string, Problems: number,
 *   Failure?: string}} Webhook
 */

const span = (nanoseconds = 0) => duration(nanoseconds / 1e6).replace(/\.0(?= )| 0 \w+$/, '');
/** @param {Webhook} w */
const sends = (w) => (w.Ping ? t.webhooks.ping(span(w.Ping)) : t.webhooks.problems(span(w.Grace)));
/** @param {Webhook} w */
const status = (w) => (w.Failure ? t.webhooks.failing(w.Failure) : t.webhooks.ok(w.Problems));

const columns = () => [
  { title: t.column.name, value: (/** @type {Webhook} */ w) => w.Name },
  { title: t.column.type, value: (/** @type {Webhook} */ w) => w.Type },
  { title: t.column.sends, value: sends },
  {
    title: t.column.state, value: status,
    show: (/** @type {Webhook} */ w) => html`<${Dot} tone=${w.Failure ? 'bad' : 'good'} /> ${status(w)}`,
  },
  numberColumn(t.column.created, (/** @type {Webhook} */ w) => Date.parse(w.Created),
    (/** @type {number} */ time) => html`<${Ago} time=${time} />`),
];

export function Webhooks() {
  /** @type {{Value?: Webhook[], Error?: string}} */
  const { Value, Error: error } = useLookup('webhooks', '');
  return html`
    <${Page} title=${t.section.webhooks} note=${t.webhooks.note}>
      <${Card}>
        ${error ? html`<p class="error">${error}</p>` : html`
          <${Table} name=${t.section.webhooks} rows=${(Value ?? []).map((w) => ({ ...w, ID: w.Name }))} filter=${false}
            empty=${Value ? t.webhooks.none : t.table.loading} columns=${columns()} />`}
      <//>
    <//>`;
}
