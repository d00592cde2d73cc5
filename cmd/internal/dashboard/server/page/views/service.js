// One service.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { go, to } from '../route.js';
import { bytes, image } from '../format.js';
import { useLookup } from '../session.js';
import { store } from '../store.js';
import * as swarm from '../model.js';
import { Ago, Badge, Card, Facts, Page, StackLink, Tabs, idleJob, labelList, replicas } from '../parts/basics.js';
import { History } from '../parts/charts.js';
import { Action } from '../parts/confirm.js';
import { Egress } from '../parts/egress.js';
import { TaskTable, portLinks } from '../parts/lists.js';
import { Logs } from '../parts/logs.js';
import { Problems } from '../parts/problems.js';
import { Replicas } from '../parts/replicas.js';
import { Runs } from '../parts/runs.js';
import { FailedRequests, LogSearch } from '../parts/search.js';
import { Sites, sitesOf } from '../parts/sites.js';
import { Terminal } from '../parts/terminal.js';
import { Traffic } from '../parts/traffic.js';

export function Service({ id, tab }) {
  const s = swarm.service(id);
  if (!s) return html`<${Page} title=${t.frame.removed} />`;
  const { Logs: mayRead, Exec: mayExec } = swarm.rights();
  const hasSites = sitesOf((service) => service === id).length > 0;
  const tabs = [
    ['overview', Summary], mayRead && ['logs', Logs], mayRead && ['search', LogSearch],
    mayRead && hasSites && ['requests', FailedRequests], mayExec && ['terminal', Terminal],
  ].filter(Boolean);
  const [active, view] = tabs.find(([name]) => name === tab) ?? tabs[0];
  const tone = swarm.serviceTone(s);
  return html`
    <${Page} title=${s.Name} note=${s.RunningImages ?? image(s.Image)} actions=${html`<${Actions} service=${s} />`}
      above=${html`<a href=${to('services')}>${t.section.services}</a>
        ${s.Stack && html` / <${StackLink} name=${s.Stack} />`}`}
      badge=${html`<${Badge} tone=${tone}>${summary(s, tone)}<//>`}>
      <${Problems} problems=${swarm.problemsOf(id)} />
      <${Tabs} label=${t.service.tabs} path=${['services', id]} names=${tabs.map(([name]) => name)} active=${active} />
      <${view} service=${s} />
    <//>`;
}

// The words of the badge. A service whose update has stopped is not failing while all its replicas run.
function summary(s, tone) {
  if (s.StackState || idleJob(s)) return replicas(s);
  if (s.Update?.State?.endsWith('paused') && s.Running >= s.Desired) {
    return t.service.stuck(replicas(s), t.service.update[s.Update.State]);
  }
  return `${replicas(s)} ${t.tone[tone]}`;
}

const Actions = ({ service: s }) => html`
  ${s.Runs?.Manual && html`<${Action} name="service.run" of=${s} />`}
  ${s.Replicas !== null && html`<${Action} name="service.scale" of=${s} value=${s.Replicas} />`}
  <${Action} name="service.update" of=${s} value=${/:[^/]*$/.test(image(s.Image)) ? image(s.Image) : s.Image} />
  ${!(s.Runs && idleJob(s)) && html`<${Action} name="service.restart" of=${s} />`}
  ${s.CanRollBack && html`<${Action} name="service.rollback" of=${{ ...s, PreviousImage: image(s.PreviousImage) }} />`}
  ${s.Replicas > 1 && html`<${Action} name="service.rebalance" of=${s} />`}
  <${Action} name="service.remove" of=${s} then=${() => go('services')} />`;

function Summary({ service: s }) {
  const numbers = useLookup('service', s.ID);
  const pairs = swarm.traffic().filter((pair) => pair.From === s.ID || pair.To === s.ID);
  const names = (table, ids) => ids?.map((id) => store.table(table).get(id)?.Name ?? id);
  const history = html`<${History} answer=${numbers} />`; // a scheduled job's charts are mostly empty
  return html`
    ${s.Runs && html`<${Runs} runs=${s.Runs} />`}
    ${(!s.Runs || s.Desired > 0) && html`<${Replicas} service=${s} />`}
    <${Sites} of=${(id) => id === s.ID} />
    ${swarm.rights().Logs && html`<${Egress} key=${s.ID} service=${s} />`}
    ${!s.Runs && history}
    ${pairs.length > 0 && html`<${Traffic} pairs=${pairs} />`}
    <${Card} title=${t.section.tasks}>
      <${TaskTable} tasks=${swarm.tasksOf(s.ID)} usage=${numbers.Value?.Tasks} withEnded />
    <//>
    ${s.Runs && history}
    <${Card} title=${t.service.details}>
      <${Facts} facts=${[
        [t.service.digest, s.Image.match(/@(sha256:\w{12})/)?.[1]],
        [t.service.mode, s.Mode],
        [t.service.updated, html`<${Ago} time=${s.Updated} />`],
        [t.service.restarts, swarm.serviceStats(s.ID)?.Restarts],
        [t.column.ports, portLinks(s)],
        [t.section.networks, names('networks', s.Networks)],
        [t.service.addresses, s.Address],
        [t.section.volumes, s.Volumes],
        [t.section.secrets, names('secrets', s.Secrets)],
        [t.section.configs, names('configs', s.Configs)],
        [t.service.limit, s.MemoryLimit && bytes(s.MemoryLimit)],
        [t.service.labels, labelList(s.Labels)],
        [t.service.id, s.ID],
      ]} />
    <//>`;
}
