// The tables of services and of tasks, which several views have.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { to, useParameter } from '../route.js';
import { bytes, cores, image, moment } from '../format.js';
import * as swarm from '../model.js';
import { Ago, Badge, Checkbox, Dot, NodeLink, ServiceLink, replicas } from './basics.js';
import { Table, numberColumn } from './table.js';

// usage returns a row's numbers, if there are any.
export const usageColumns = (usage) => [
  numberColumn(t.column.cpu, (row) => usage(row)?.CPU, cores),
  numberColumn(t.column.memory, (row) => usage(row)?.Memory, bytes),
];

// A service's published ports. Those of TCP are links to a node that runs one of its tasks, so they are right for both
// publish modes. A port that is bound to addresses leads to the first of them.
export function portLinks(s) {
  const node = swarm.node(swarm.tasksOf(s.ID).find(swarm.runs)?.Node);
  return s.Ports?.map((text) => {
    const [, port, target] = text.match(/^([1-9]\d*)→(\d+)\/tcp$/) ?? [];
    const bound = s.Labels?.[`meshswarm.publish.${port}/tcp`]?.split(',')[0];
    const addr = bound && !/^[0.:]+$/.test(bound) ? bound : node?.Addr;
    if (!port || !/^[\da-f.:]+$/i.test(addr ?? '')) return text;
    const scheme = [port, target].some((one) => one === '443' || one === '8443') ? 'https' : 'http';
    const href = `${scheme}://${addr.includes(':') ? `[${addr}]` : addr}:${port}/`;
    return html`<a href=${href} title=${href} target="_blank" rel="noreferrer">${text}</a>`;
  });
}

export const ServiceTable = ({ services }) => html`
  <${Table} name=${t.section.services} rows=${services} empty=${t.service.none} columns=${[
    { title: t.column.name, value: (s) => s.Name, show: (s) => html`<${ServiceLink} id=${s.ID} />` },
    {
      title: t.column.tasks, value: (s) => t.tone[swarm.serviceTone(s)],
      show: (s) => html`<${Dot} tone=${swarm.serviceTone(s)} said /> ${replicas(s)}
        <span class="muted"> ${t.service.update[s.Update?.State]}</span>
        ${s.Runs?.Next > 0 && html`<small> ${t.service.next(moment(s.Runs.Next))}</small>`}`,
    },
    { title: t.column.image, value: (s) => s.RunningImages ?? image(s.Image) },
    {
      title: t.column.ports, value: (s) => s.Ports?.join(', '),
      show: (s) => portLinks(s)?.map((link, i) => html`${i > 0 && ', '}${link}`),
    },
    ...usageColumns((s) => swarm.serviceStats(s.ID)),
  ]} />`;

// usage has the numbers of running tasks, if the view knows them.
export function TaskTable({ tasks, usage, withEnded = false }) {
  const [ended, setEnded] = useParameter('ended', String(withEnded));
  const all = ended === 'true';
  const used = new Map(usage?.map((u) => [u.ID, u]));
  const columns = [
    {
      title: t.column.name, value: swarm.taskName,
      show: (task) => html`<a href=${to('services', task.Service)}>${swarm.taskName(task)}</a>`,
    },
    {
      title: t.column.state, value: swarm.taskState,
      show: (task) => html`<${Badge} tone=${swarm.taskTone(task)}>${swarm.taskState(task)}<//>`,
    },
    {
      title: t.column.node, value: (task) => swarm.node(task.Node)?.Name,
      show: (task) => html`<${NodeLink} id=${task.Node} />`,
    },
    { title: t.column.message, value: (task) => task.Error },
    ...(usage ? usageColumns((task) => used.get(task.ID)) : []),
    numberColumn(t.column.since, (task) => task.Since, (time) => html`<${Ago} time=${time} />`),
  ];
  return html`
    <${Table} name=${t.section.tasks} columns=${columns} rows=${all ? tasks : tasks.filter(swarm.current)}
      tools=${html`<${Checkbox} checked=${all} onChange=${(on) => setEnded(String(on))}>${t.service.ended}<//>`} />`;
}
