// What a service may reach outside the swarm, and what it was refused.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { useLookup } from '../session.js';
import { Ago, Card, Facts } from './basics.js';
import { Table, numberColumn } from './table.js';

/**
 * @typedef {{Host: string, Addr?: string, Port?: number, Protocol: string, Count: number, Last: string,
 *   Entry?: string}} Refusal
 */
/**
 * @typedef {{List?: string, PublicOnly?: boolean, OnHold?: boolean, Refused?: Refusal[], Unanswered?: string[]}} Answer
 */

/** @param {Refusal} r */
function destination({ Host, Addr, Port }) {
  const at = Addr ? ` (${Addr})` : '';
  if (!Port) return Host + at;
  return Host.includes(':') ? `[${Host}]:${Port}` : `${Host}:${Port}${at}`;
}

const columns = [
  { title: t.egress.destination, value: destination },
  { title: t.egress.protocol, value: (/** @type {Refusal} */ r) => r.Protocol },
  {
    title: t.egress.last, value: (/** @type {Refusal} */ r) => r.Last,
    show: (/** @type {Refusal} */ r) => html`<${Ago} time=${Date.parse(r.Last)} />`,
  },
  numberColumn(t.column.refused, (/** @type {Refusal} */ r) => r.Count, String),
];

/** @param {{service: {ID: string}}} props */
export function Egress({ service }) {
  /** @type {{Value?: Answer}} */
  const { Value: e } = useLookup('egress', service.ID, { every: 10000 });
  if (!e?.List && !e?.PublicOnly && !e?.OnHold) return null;
  const rows = (e.Refused ?? []).map((r) => ({ ...r, ID: `${destination(r)} ${r.Protocol}` }));
  const entries = [...new Set(rows.map((r) => r.Entry).filter(Boolean))].sort();
  return html`
    <${Card} title=${t.egress.title}>
      <${Facts} facts=${[
        [t.egress.list, e.List === 'none' ? t.egress.nothing : e.List?.split(',')],
        [t.egress.confined, e.PublicOnly && t.egress.publicOnly],
        [t.egress.onHold, e.OnHold && t.egress.untilTakeOver],
        [t.egress.unanswered, e.Unanswered],
      ]} />
      <${Table} name=${t.column.refused} rows=${rows} filter=${false} columns=${columns} empty=${t.egress.none} />
      ${entries.length > 0 && html`
        <p class="muted">${t.egress.add}</p>
        <div class="plan">${entries.map((entry) => `      - "${entry}"`).join('\n')}</div>`}
    <//>`;
}
