// All nodes, and one.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { go, to } from '../route.js';
import { bytes, cores, count, percent } from '../format.js';
import { useLookup } from '../session.js';
import * as swarm from '../model.js';
import { Badge, Card, Facts, NodeLink, Page, labelList } from '../parts/basics.js';
import { History } from '../parts/charts.js';
import { Action } from '../parts/confirm.js';
import { TaskTable } from '../parts/lists.js';
import { Load, NodeBadge, fullest, nodeRole, nodeState, pathTone, pathsOf, usedShare } from '../parts/machines.js';
import { Problems } from '../parts/problems.js';
import { Table, numberColumn } from '../parts/table.js';
import { NodeVolumes } from './resources.js';

const nameColumn = { title: t.column.name, value: (n) => n.Name, show: (n) => html`<${NodeLink} id=${n.ID} />` };
const taskCount = (n) => swarm.tasksOn(n.ID).filter(swarm.runs).length;
const memoryShare = (n) => {
  const stats = swarm.nodeStats(n.ID);
  return stats && stats.Memory / stats.MemoryTotal;
};

export const Nodes = () => html`
  <${Page} title=${t.section.nodes}>
    <${Card}>
      <${Table} name=${t.section.nodes} rows=${swarm.nodes()} columns=${[
        nameColumn,
        { title: t.column.state, value: nodeState, show: (n) => html`<${NodeBadge} node=${n} />` },
        { title: t.column.role, value: nodeRole },
        { title: t.column.address, value: (n) => n.Addr },
        numberColumn(t.column.tasks, taskCount, count),
        numberColumn(t.column.cpu, (n) => swarm.nodeStats(n.ID)?.CPU, cores),
        numberColumn(t.column.memory, memoryShare, percent),
        numberColumn(t.stats.disk, (n) => usedShare(fullest(swarm.nodeStats(n.ID))), percent),
      ]} />
    <//>
  <//>`;

export function Node({ id }) {
  const n = swarm.node(id);
  return n ? html`<${Known} node=${n} />` : html`<${Page} title=${t.frame.removed} />`;
}

function Known({ node: n }) {
  const stats = swarm.nodeStats(n.ID);
  return html`
    <${Page} title=${n.Name} note="${nodeRole(n)} · ${n.Addr}" badge=${html`<${NodeBadge} node=${n} />`}
      above=${html`<a href=${to('nodes')}>${t.section.nodes}</a>`} actions=${html`<${Actions} node=${n} />`}>
      <${Problems} problems=${swarm.problemsOf(n.ID)} />
      <div class="halves">
        <${Card} title=${t.service.details}>
          ${stats && html`<${Load} stats=${stats} />`}
          ${stats?.EngineError && html`<p class="error">${stats.EngineError}</p>`}
          <${Facts} facts=${[
            [t.node.availability, n.Availability],
            [t.node.reachability, n.Reachability],
            [t.column.message, n.Message],
            [t.node.platform, n.Platform],
            [t.node.engine, n.Engine],
            [t.node.disk, stats && bytes(stats.DiskFree)],
            [t.service.labels, labelList(n.Labels)],
            [t.service.id, n.ID],
          ]} />
        <//>
        <${Card} title=${t.paths.title}>
          <${Table} name=${t.paths.title} rows=${pathsOf(n.ID)} filter=${false} empty=${t.paths.quiet} columns=${[
            nameColumn,
            {
              title: t.column.path, value: (w) => t.paths.word[w.Path],
              show: (w) => html`<${Badge} tone=${pathTone(w.Path)}>${t.paths.word[w.Path]}<//>`,
            },
          ]} />
        <//>
      </div>
      <${swarm.isDeployer() ? Tasks : HistoryAndTasks} node=${n} />
      <${NodeVolumes} id=${n.ID} />
    <//>`;
}

const Tasks = ({ node, usage }) => html`
  <${Card} title=${t.section.tasks}><${TaskTable} tasks=${swarm.tasksOn(node.ID)} usage=${usage} /><//>`;

// A node's history includes the tasks of all stacks, so deployers do not get it.
function HistoryAndTasks({ node }) {
  const numbers = useLookup('node', node.ID);
  return html`<${History} answer=${numbers} /><${Tasks} node=${node} usage=${numbers.Value?.Tasks} />`;
}

function Actions({ node: n }) {
  const of = {
    ...n, Tasks: taskCount(n), Managers: swarm.nodes().filter((one) => one.Role === 'manager').length,
    Connected: n.Name === swarm.manager(),
  };
  return Object.entries({
    activate: n.Availability !== 'active',
    pause: n.Availability === 'active',
    drain: n.Availability !== 'drain',
    promote: n.Role === 'worker',
    demote: n.Role === 'manager' && of.Managers > 1,
    remove: n.Role === 'worker' && n.State === 'down',
  }).map(([name, possible]) => possible && html`
    <${Action} key=${name} name="node.${name}" of=${of} then=${() => name === 'remove' && go('nodes')} />`);
}
