// The whole swarm: first what is wrong, then who talks to whom, and what runs where.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { to } from '../route.js';
import { bytes, cores, count } from '../format.js';
import * as swarm from '../model.js';
import { Page } from '../parts/basics.js';
import { Icon } from '../parts/icons.js';
import { Machine, Paths } from '../parts/machines.js';
import { Problems } from '../parts/problems.js';
import { Safety } from '../parts/safety.js';
import { Sites } from '../parts/sites.js';
import { Traffic } from '../parts/traffic.js';
import { DeployLink } from './stacks.js';

const maxMachines = 24;

export function Overview() {
  const nodes = swarm.nodes();
  const problems = swarm.problems();
  const rank = (n) => swarm.toneRank(swarm.nodeTone(n));
  const shown = nodes.length > maxMachines ? [...nodes].sort((a, b) => rank(a) - rank(b)).slice(0, maxMachines) : nodes;
  return html`
    <${Page} title=${t.section.overview} actions=${html`<${DeployLink} />`}>
      <${Problems} problems=${problems} linked />
      ${!problems.length && swarm.live() && html`
        <p class="fine"><${Icon} name="check" />${t.problems.none} ${!swarm.services().length && t.overview.empty}</p>`}
      <${Totals} />
      <${Safety} />
      <${Sites} />
      ${swarm.services().length > 0 && html`<${Traffic} pairs=${swarm.traffic()} />`}
      <section>
        <div class="card-head">
          <h2>${t.overview.where}</h2>
          ${nodes.length > maxMachines && html`<a href=${to('nodes')}>${t.overview.allNodes(nodes.length)}</a>`}
        </div>
        <div class="machines">
          ${shown.map((n) => html`<${Machine} key=${n.ID} node=${n} />`)}
          <${Paths} nodes=${nodes} />
        </div>
      </section>
    <//>`;
}

function Totals() {
  const [nodes, services] = [swarm.nodes(), swarm.services()];
  const loads = nodes.map((n) => swarm.nodeStats(n.ID)).filter(Boolean);
  const load = (key) => swarm.sum(loads, (stats) => stats[key]);
  const tile = (section, label, value, whole) => html`
    <a class="tile" href=${to(section)}>
      <small>${label}</small><span><b>${value}</b> <span>/ ${whole}</span></span>
    </a>`;
  const well = services.filter((s) => ['good', 'idle'].includes(swarm.serviceTone(s)));
  return html`
    <div class="tiles">
      ${tile('nodes', t.overview.nodes, count(nodes.filter((n) => n.State === 'ready').length), count(nodes.length))}
      ${tile('services', t.overview.services, count(well.length), count(services.length))}
      ${tile('tasks', t.overview.tasks, count(swarm.sum(services, (s) => s.Running)),
        count(swarm.sum(services, (s) => s.Desired)))}
      ${loads.length > 0 && [
        tile('nodes', t.stats.cpu, cores(load('CPU')), t.stats.cores(load('Cores'))),
        tile('nodes', t.stats.memory, bytes(load('Memory')), bytes(load('MemoryTotal'))),
      ]}
    </div>`;
}
