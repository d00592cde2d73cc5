// What services use: networks, volumes, secrets and configs.
import { html, useState } from '../ui.js';
import { t } from '../texts.js';
import { bytes } from '../format.js';
import { useLookup } from '../session.js';
import { store } from '../store.js';
import * as swarm from '../model.js';
import { Ago, Card, NodeLink, Page, ServiceLink } from '../parts/basics.js';
import { Action } from '../parts/confirm.js';
import { Table, numberColumn } from '../parts/table.js';

// Adds to each row the services that have its key in a field.
function withUsers(rows, field, key = 'ID') {
  const uses = swarm.services().flatMap((s) => (s[field] ?? []).map((used) => [used, s]));
  const users = swarm.groupBy(uses, ([used]) => used);
  return rows.map((row) => ({ ...row, Users: (users.get(row[key]) ?? []).map(([, s]) => s) }));
}

const nameColumn = { title: t.column.name, value: (row) => row.Name };
const usersColumn = {
  title: t.column.usedBy, value: (row) => row.Users.map((s) => s.Name).join(', '),
  show: (row) => row.Users.length &&
    row.Users.slice(0, 8).map((s, i) => html`${i > 0 && ', '}<${ServiceLink} id=${s.ID} />`),
};

function List({ section, rows, columns, buttons, note, errors, empty }) {
  const unread = store.table('unread').get(section);
  const hasButtons = swarm.may(`${section.slice(0, -1)}.remove`);
  const all = hasButtons ? [...columns, { title: t.column.actions, show: buttons }] : columns;
  return html`
    <${Page} title=${t.section[section]} note=${note}>
      <${Card}>
        ${(errors ?? [unread]).map((text) => text && html`<p class="error">${text}</p>`)}
        <${Table} name=${t.section[section]} rows=${rows} columns=${all} empty=${unread ? t.table.unknown : empty} />
      <//>
    <//>`;
}

const kindOf = (n) =>
  [n.Driver, ...['Ingress', 'Internal', 'Attachable'].map((is) => n[is] && t.resources[is.toLowerCase()])];

export const Networks = () => html`
  <${List} section="networks" rows=${withUsers(swarm.networks(), 'Networks')}
    buttons=${(n) => !n.Ingress && !n.Users.length && html`<${Action} name="network.remove" of=${n} />`}
    columns=${[
      nameColumn,
      { title: t.column.kind, value: (n) => kindOf(n).filter(Boolean).join(', ') },
      { title: t.column.subnet, value: (n) => n.Subnets?.join(', ') },
      usersColumn,
    ]} />`;

/** @typedef {{Node: string, Taken?: string, WAL?: string, Following?: boolean, Err?: string}} Copy */
/**
 * @typedef {{Volumes: string[], Holder: string, Copies?: Copy[], Status?: {Size?: number}, Change?: {To: string}}}
 *   VolumeSet
 */

/** @param {{copy: Copy}} props */
function CopyAge({ copy }) {
  if (copy.Following) return html`${t.resources.upToDate}`;
  if (!copy.Taken) return html`${t.resources.noCopy}`;
  return html`<${Ago} time=${Math.max(Date.parse(copy.Taken), Date.parse(copy.WAL ?? copy.Taken))} />`;
}

/** @param {{set?: VolumeSet}} props */
function Copies({ set }) {
  return html`
    ${(set?.Copies ?? []).filter((c) => c.Node !== set?.Holder).map((c) => html`
      <span class=${c.Err ? 'error' : ''} title=${c.Err}>
        ${c.Node === 'outside' ? t.resources.outside : html`<${NodeLink} id=${c.Node} />`}${' '}
        <small><${CopyAge} copy=${c} /></small>${' '}
      </span>`)}
    ${set?.Change && html`<small>${t.resources.moving}</small> <${NodeLink} id=${set.Change.To} />`}`;
}

/**
 * A replicated volume has the size of its whole set, so it names the other volumes that this includes.
 * @param {{Name: string, Set?: VolumeSet, UsageData?: {Size: number}}} v
 */
function sizeOf({ Name, Set: set, UsageData: usage }) {
  if (!set?.Status?.Size) return bytes(usage?.Size);
  const others = set.Volumes.filter((name) => name !== Name).join(', ');
  return html`${bytes(set.Status.Size)} ${others && html`<small>${t.resources.with(others)}</small>`}`;
}

const sizeColumn = numberColumn(t.resources.size, (v) => v.Set?.Status?.Size || v.UsageData?.Size, bytes,
  { show: sizeOf });

const setColumns = [
  {
    title: t.resources.copies,
    value: (/** @type {{Set?: VolumeSet}} */ v) => v.Set?.Copies?.length ?? 0,
    show: (/** @type {{Set?: VolumeSet}} */ v) => html`<${Copies} set=${v.Set} />`,
  },
];

function withoutRows(answer, error) {
  if (error || answer?.Warnings?.length) return t.table.unknown;
  return answer ? t.table.none : t.table.loading;
}

export function Volumes() {
  const [changes, setChanges] = useState(0);
  // The manager asks every node for them.
  const { Value, Error: error } = useLookup('volumes', '', { every: 20_000, again: changes });
  const rows = (Value?.Volumes ?? []).map((v) => ({ ...v, ID: `${v.NodeID}/${v.Name}` }));
  return html`
    <${List} section="volumes" rows=${withUsers(rows, 'Volumes', 'Name')} errors=${[error, ...(Value?.Warnings ?? [])]}
      empty=${withoutRows(Value, error)}
      buttons=${(v) => !v.UsedBy?.length && !v.Away && html`
        <${Action} name="volume.remove" of=${v} target=${v.Name} value=${v.NodeID}
          then=${() => setChanges(changes + 1)} />`}
      columns=${[
        nameColumn,
        {
          title: t.column.node, value: (v) => v.Node,
          show: (v) => html`<${NodeLink} id=${v.NodeID} /> ${v.Away && html`<small>${t.resources.away}</small>`}`,
        },
        { title: t.column.driver, value: (v) => v.Driver },
        sizeColumn,
        ...(rows.some((v) => v.Set) ? setColumns : []),
        {
          ...usersColumn,
          show: (v) => usersColumn.show(v) || (v.UsedBy?.length && t.resources.containers(v.UsedBy.length)),
        },
      ]} />`;
}

export function NodeVolumes({ id }) {
  const { Value, Error: error } = useLookup('volumes', '', { every: 20_000 });
  const rows = (Value?.Volumes ?? []).filter((v) => v.NodeID === id).map((v) => ({ ...v, ID: v.Name }));
  return html`
    <${Card} title=${t.section.volumes}>
      ${[error, ...(Value?.Warnings ?? [])].map((text) => text && html`<p class="error">${text}</p>`)}
      <${Table} name=${t.section.volumes} rows=${withUsers(rows, 'Volumes', 'Name')} filter=${false}
        empty=${withoutRows(Value, error)} columns=${[nameColumn, sizeColumn, usersColumn]} />
    <//>`;
}

// A rotation reaches the users of every version of a secret or config.
function withReach(rows) {
  const versions = swarm.groupBy(rows, (c) => c.Original);
  return rows.map((c) => ({ ...c, Reached: [...new Set(versions.get(c.Original).flatMap((one) => one.Users))] }));
}

const contents = (kind, rows, field) => () => html`
  <${List} section="${kind}s" rows=${withReach(withUsers(rows(), field))} note=${t.resources.values}
    buttons=${(c) => html`
      ${!c.Users.length && html`<${Action} name="${kind}.remove" of=${c} />`}
      <${Action} name="${kind}.rotate" of=${c} target=${c.Name} />`}
    columns=${[
      nameColumn,
      usersColumn,
      numberColumn(t.column.created, (c) => c.Created, (time) => html`<${Ago} time=${time} />`),
    ]} />`;

export const Secrets = contents('secret', swarm.secrets, 'Secrets');
export const Configs = contents('config', swarm.configs, 'Configs');
