// All stacks, and one.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { go, to } from '../route.js';
import { count } from '../format.js';
import * as swarm from '../model.js';
import { Ago, Badge, Card, Dot, Page, StackLink, Tabs } from '../parts/basics.js';
import { Action } from '../parts/confirm.js';
import { Deploys } from '../parts/deploys.js';
import { ServiceTable, usageColumns } from '../parts/lists.js';
import { Problems } from '../parts/problems.js';
import { Table, numberColumn } from '../parts/table.js';
import { FailedRequests, LogSearch } from '../parts/search.js';
import { Sites, sitesOf } from '../parts/sites.js';
import { Traffic } from '../parts/traffic.js';

const tone = (stack) => swarm.worst(stack.Services.map(swarm.serviceTone));
const total = (stack, value) => swarm.sum(stack.Services, value);
const isStopped = (s) => s.StackState === 'stopped';
const stopped = (stack) => stack.Services.every(isStopped);
const asleep = (stack) => stack.Services.some((s) => s.StackState === 'asleep');
const rests = (stack) => stopped(stack) || asleep(stack);
const running = (stack) => (rests(stack) ? t.service.stack[asleep(stack) ? 'asleep' : 'stopped']
  : t.service.running(total(stack, (s) => s.Running), total(stack, (s) => s.Desired)));
const usage = (stack) => swarm.statsAnswer().Value && {
  CPU: total(stack, (s) => swarm.serviceStats(s.ID)?.CPU),
  Memory: total(stack, (s) => swarm.serviceStats(s.ID)?.Memory),
};

export const DeployLink = ({ stack = '' }) => swarm.may('stack.deploy') && html`
  <a class="button" href=${stack ? to('deploy', stack) : to('deploy')}>
    ${stack ? t.stacks.again : t.stacks.deploy}
  </a>`;

export const Stacks = () => html`
  <${Page} title=${t.section.stacks} actions=${html`<${DeployLink} />`}>
    <${Card}>
      <${Table} name=${t.section.stacks} rows=${swarm.stacks()} empty=${t.stacks.none} columns=${[
        {
          title: t.column.name, value: (stack) => stack.Name,
          show: (stack) => html`<${StackLink} name=${stack.Name} />`,
        },
        {
          title: t.column.tasks, value: (stack) => t.tone[tone(stack)],
          show: (stack) => html`<${Dot} tone=${tone(stack)} said /> ${running(stack)}`,
        },
        numberColumn(t.column.services, (stack) => stack.Services.length, count),
        ...usageColumns(usage),
      ]} />
    <//>
  <//>`;

export function Stack({ id, tab }) {
  const stack = swarm.stacks().find((one) => one.Name === id);
  if (!stack) return html`<${Page} title=${t.frame.removed} />`;
  const own = new Set(stack.Services.map((s) => s.ID));
  const mayRead = swarm.rights().Logs;
  const hasSites = sitesOf((service) => own.has(service)).length > 0;
  const tabs = [
    ['overview', Summary], mayRead && ['search', LogSearch], mayRead && hasSites && ['requests', FailedRequests],
  ].filter(Boolean);
  const [active, view] = tabs.find(([name]) => name === tab) ?? tabs[0];
  return html`
    <${Page} title=${id} above=${html`<a href=${to('stacks')}>${t.section.stacks}</a>`}
      badge=${html`<${Badge} tone=${tone(stack)}>${running(stack)} ${!rests(stack) && t.tone[tone(stack)]}<//>`}
      actions=${html`<${DeployLink} stack=${id} />
        ${!stopped(stack) && html`<${Action} name="stack.stop" of=${stack} />`}
        ${(stack.Services.some(isStopped) || asleep(stack)) && html`<${Action} name="stack.start" of=${stack} />`}
        <${Action} name="stack.remove" of=${stack} then=${() => go('stacks')} />`}>
      <${Problems} problems=${swarm.problems().filter((p) => own.has(p.ID))} linked />
      <${Woken} sleeper=${swarm.statsAnswer().Value?.Sleepers?.[id]} />
      <${Tabs} label=${t.stacks.tabs} path=${['stacks', id]} names=${tabs.map(([name]) => name)} active=${active} />
      <${view} stack=${stack} own=${own} />
    <//>`;
}

const Woken = ({ sleeper }) => sleeper?.Woken && html`
  <p>${t.stacks.woken(sleeper.Cause)} <${Ago} time=${sleeper.Woken} /></p>`;

const Summary = ({ stack, own }) => html`
  <${Card} title=${t.section.services}><${ServiceTable} services=${stack.Services} /><//>
  <${Sites} of=${(id) => own.has(id)} />
  <${Deploys} stack=${stack} />
  <${Traffic} pairs=${swarm.traffic().filter((pair) => own.has(pair.From) || own.has(pair.To))} />`;
