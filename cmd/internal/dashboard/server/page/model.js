// What the views ask about the swarm.
import { derived, store } from './store.js';

export const compareNames = new Intl.Collator('en', { numeric: true }).compare;
const byName = (a, b) => compareNames(a.Name, b.Name);

export function groupBy(rows, key) {
  const groups = new Map();
  for (const row of rows) {
    const k = key(row);
    groups.has(k) ? groups.get(k).push(row) : groups.set(k, [row]);
  }
  return groups;
}

export const sum = (rows, value) => rows.reduce((total, row) => total + (value(row) ?? 0), 0);

const sorted = (name) => derived([name], (table) => [...table.values()].sort(byName));
export const nodes = sorted('nodes');
export const services = sorted('services');
export const networks = sorted('networks');
export const secrets = sorted('secrets');
export const configs = sorted('configs');
export const node = (id) => store.table('nodes').get(id);
export const service = (id) => store.table('services').get(id);

export const stacks = derived(['services'], () =>
  [...groupBy(services().filter((s) => s.Stack), (s) => s.Stack)]
    .map(([Name, Services]) => ({ ID: Name, Name, Services }))
    .sort(byName));

// The tasks of services, by service and slot, the newest first.
export const tasks = derived(['tasks', 'services'], (table) => {
  const rank = new Map(services().map((s, i) => [s.ID, i]));
  return [...table.values()]
    .filter((t) => rank.has(t.Service))
    .sort((a, b) => rank.get(a.Service) - rank.get(b.Service) || a.Slot - b.Slot || b.Created - a.Created);
});

const nothing = [];
function indexed(names, rows, key) {
  const index = derived(names, () => groupBy(rows(), key));
  return (id) => index().get(id) ?? nothing;
}
export const tasksOf = indexed(['tasks', 'services'], tasks, (t) => t.Service);
export const tasksOn = indexed(['tasks', 'services'], tasks, (t) => t.Node);

const ends = new Set(['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned']);
export const ended = (task) => ends.has(task.State);
export const failed = (task) => task.State === 'failed' || task.State === 'rejected';
// A task on a node that is down never reports its end.
export const current = (task) => !ended(task) && (!ends.has(task.Desired) || node(task.Node)?.State === 'ready');
export const runs = (task) => task.State === 'running' && current(task);
// In Docker's words, a task that is held back is "ready".
export const taskState = (task) => (task.State === 'ready' ? 'waiting' : task.State);
export const taskName = (task) =>
  `${service(task.Service)?.Name}.${task.Hook || task.Slot || (node(task.Node)?.Name ?? '')}`;

export const problems = () => store.one('problems') ?? nothing;
export const problemsOf = indexed(['problems'], problems, (p) => p.ID);

// A tone is "good", "busy", "warn", "bad" or "idle".
export const problemTone = (p) => ({ error: 'bad', warning: 'warn' })[p.Severity] ?? 'busy';
const tones = ['bad', 'warn', 'busy', 'good', 'idle'];
export const worst = (list) => tones.find((tone) => list.includes(tone)) ?? 'idle';
export const toneRank = (tone) => tones.indexOf(tone);

// The services with a site whose latest requests have all failed.
const failingSites = derived(['stats'], () => new Set(
  statsAnswer().Value?.Sites?.filter((s) => s.Errors > 0 && s.Errors >= s.Requests).map((s) => s.ServiceID)));

export function serviceTone(s) {
  if (s.StackState) return s.StackState === 'starting' ? 'busy' : 'idle';
  const changes = s.Running < s.Desired || s.Update?.State === 'updating';
  const own = changes ? 'busy' : s.Running || s.Completed ? 'good' : 'idle';
  return worst([failingSites().has(s.ID) ? 'warn' : own, ...problemsOf(s.ID).filter((p) => p.Severity !== 'info').map(problemTone)]);
}

export function nodeTone(n) {
  if (n.State !== 'ready') return n.State === 'down' ? 'bad' : 'warn';
  return worst([n.Availability === 'active' ? 'good' : 'busy', ...problemsOf(n.ID).map(problemTone)]);
}

export function taskTone(task) {
  if (failed(task)) return 'bad';
  if (!current(task)) return 'idle';
  if (task.Error) return 'warn';
  return task.State === 'running' ? 'good' : 'busy';
}

// The manager's answer about its numbers: {Value}, or {Error}.
export const statsAnswer = () => store.one('stats') ?? {};
const statsIndex = (list) => derived(['stats'], () => new Map(statsAnswer().Value?.[list]?.map((s) => [s.ID, s])));
const nodeIndex = statsIndex('Nodes');
const serviceIndex = statsIndex('Services');
// A node can be down since the last measurement.
export const nodeStats = (id) =>
  (nodeIndex().get(id)?.Reporting && node(id)?.State !== 'down' ? nodeIndex().get(id) : undefined);
export const serviceStats = (id) => serviceIndex().get(id);
export const traffic = derived(['stats', 'services'], () =>
  (statsAnswer().Value?.Traffic ?? [])
    .filter((pair) => service(pair.To) && (!pair.From || service(pair.From)))
    .map((pair) => ({ ...pair, ID: `${pair.From}>${pair.To}`, Bytes: pair.Sent + pair.Received })));

export const rights = () => store.one('rights') ?? {};
export const isAdmin = () => rights().Role === 'admin';
export const isDeployer = () => Boolean(rights().Scope);
export const may = (action) => Boolean(rights().Actions?.includes(action));
export const live = () => store.session === 'open' && store.one('link')?.State === 'live';
export const manager = () => store.one('link')?.Manager;
