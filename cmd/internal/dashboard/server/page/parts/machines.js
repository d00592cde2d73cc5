// The nodes as a picture: each with its load and what runs on it, and the paths between them.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { to } from '../route.js';
import { bytes, cores } from '../format.js';
import * as swarm from '../model.js';
import { Badge, Dot, Meter } from './basics.js';

const maxServices = 14;
const maxRing = 12;

export const nodeState = (n) => (n.State === 'ready' && t.node.state[n.Availability]) || n.State;
export const nodeRole = (n) => (n.Leader ? t.node.leader : n.Role);
export const NodeBadge = ({ node }) => html`<${Badge} tone=${swarm.nodeTone(node)}>${nodeState(node)}<//>`;

export const Load = ({ stats }) => html`
  <${Meter} label=${t.stats.cpu} part=${stats.CPU / stats.Cores}
    text=${t.stats.of(cores(stats.CPU), t.stats.cores(stats.Cores))} />
  <${Meter} label=${t.stats.memory} part=${stats.Memory / stats.MemoryTotal}
    text=${t.stats.of(bytes(stats.Memory), bytes(stats.MemoryTotal))} />
  ${stats.Disks && html`<${DiskMeter} disk=${fullest(stats)} />`}`;

// The disk of a node that has the least room.
export const fullest = (stats) => stats?.Disks?.reduce((a, b) => (b.Free < a.Free ? b : a));
export const usedShare = (disk) => disk && 1 - disk.Free / disk.Size;
const DiskMeter = ({ disk }) => html`
  <${Meter} label=${t.stats.disk} part=${usedShare(disk)}
    text=${t.stats.of(bytes(disk.Size - disk.Free), bytes(disk.Size))} />`;

// The paths that a node reports, with the nodes at their ends.
export const pathsOf = (id) => Object.entries(swarm.nodeStats(id)?.Ways ?? {})
  .filter(([other]) => swarm.node(other))
  .map(([other, Path]) => ({ ID: other, Name: swarm.node(other).Name, Path }))
  .sort((a, b) => swarm.compareNames(a.Name, b.Name));
export const pathTone = (path) => ({ direct: 'good', relayed: 'warn' })[path] ?? 'bad';

// A path that is not direct is on the card of the end that has more of them, because the cause is there.
function detoursOf(id) {
  const count = (of, path) => Object.values(swarm.nodeStats(of)?.Ways ?? {}).filter((one) => one === path).length;
  return pathsOf(id).filter((w) => w.Path !== 'direct' && count(id, w.Path) >= count(w.ID, w.Path));
}

export function Machine({ node }) {
  const stats = swarm.nodeStats(node.ID);
  const here = [...swarm.groupBy(swarm.tasksOn(node.ID).filter(swarm.current), (task) => swarm.service(task.Service))];
  const stacks = swarm.groupBy(here.slice(0, maxServices), ([s]) => s.Stack);
  const detours = swarm.groupBy(detoursOf(node.ID), (w) => w.Path);
  const chip = ([s, tasks]) => html`
    <a class="chip" href=${to('services', s.ID)} title=${s.Name}>
      <${Dot}
        tone=${swarm.worst([...tasks.map(swarm.taskTone), tasks.some(swarm.runs) || swarm.serviceTone(s)])} said />
      <span>${s.Stack && s.Name.startsWith(`${s.Stack}_`) ? s.Name.slice(s.Stack.length + 1) : s.Name}</span>
      ${tasks.length > 1 && html`<small>×${tasks.length}</small>`}
    </a>`;
  return html`
    <article class="machine ${swarm.nodeTone(node)}">
      <div class="machine-head">
        <h3><a href=${to('nodes', node.ID)}>${node.Name}</a></h3>
        <small>${nodeRole(node)}</small>
        <${NodeBadge} node=${node} />
      </div>
      ${stats && html`<${Load} stats=${stats} />`}
      ${stats?.EngineError && html`<p class="error">${stats.EngineError}</p>`}
      ${[...detours].map(([path, ends]) => html`
        <small><${Dot} tone=${pathTone(path)} /> ${t.paths[path]?.(ends.map((end) => end.Name))}</small>`)}
      ${[...stacks].map(([stack, services]) => html`
        <div class="chips"><small>${stack || t.overview.loose}</small>${services.map(chip)}</div>`)}
      ${here.length > maxServices && html`<small>${t.overview.more(here.length - maxServices)}</small>`}
      ${!here.length && html`<small>${t.overview.idle}</small>`}
    </article>`;
}

// The nodes in a ring. The cards and each node's page say the same in words.
export function Paths({ nodes }) {
  if (nodes.length < 2 || nodes.length > maxRing || !swarm.statsAnswer().Value) return null;
  const turn = nodes.length === 2 ? 0.25 : 0;
  const at = (i, radius = 1) => {
    const angle = 2 * Math.PI * (i / nodes.length - turn);
    return { x: 130 + 76 * radius * Math.sin(angle), y: 88 - 58 * radius * Math.cos(angle) };
  };
  const lines = nodes.flatMap((a, i) => nodes.slice(0, i).map((b, j) => {
    const paths = [swarm.nodeStats(a.ID)?.Ways?.[b.ID], swarm.nodeStats(b.ID)?.Ways?.[a.ID]].filter(Boolean);
    if (a.State === 'down' || b.State === 'down') paths.push('none');
    return { tone: swarm.worst(paths.map(pathTone)), d: `M${at(i).x} ${at(i).y}L${at(j).x} ${at(j).y}` };
  }));
  const short = (name) => (name.length > 12 ? `${name.slice(0, 5)}…${name.slice(-6)}` : name);
  return html`
    <figure class="machine paths">
      <h3>${t.paths.picture}</h3>
      <svg viewBox="0 0 260 176" role="img" aria-label=${t.paths.picture}>
        ${lines.map(({ tone, d }) => html`<path class=${tone} d=${d} />`)}
        ${nodes.map((n, i) => html`
          <circle class=${swarm.nodeTone(n)} cx=${at(i).x} cy=${at(i).y} r=${n.Role === 'manager' ? 8 : 6} />
          <text x=${at(i, 1.2).x} y=${at(i).y + (at(i).y < 89 ? -17 : 19)}>${short(n.Name)}</text>`)}
      </svg>
      <figcaption>
        ${Object.entries(t.paths.word).map(([key, word]) => html`<small class="key ${pathTone(key)}">${word}</small>`)}
      </figcaption>
    </figure>`;
}
