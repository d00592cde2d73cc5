// The replicas of a service, each with its newest task, and an update on its way through them.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { useLookup } from '../session.js';
import * as swarm from '../model.js';
import { Card, Dot, Empty, Meter, NodeLink } from './basics.js';

const maxNamed = 24;
const maxDrawn = 600;
const maxReasons = 10;

export function Replicas({ service }) {
  const update = t.service.update[service.Update?.State];
  const replicas = swarm.tasksOf(service.ID).filter((task) => !task.Hook);
  const places = [...swarm.groupBy(replicas, (task) => task.Slot || task.Node).values()]
    .map((tasks) => ({
      task: tasks.find(swarm.current) ?? tasks[0],
      before: tasks.find((one) => one.Old && swarm.runs(one)),
    }))
    .filter(({ task }) => swarm.current(task) ||
      (task.Desired !== 'remove' && task.State !== 'shutdown' && swarm.ended(task)));
  const done = places.filter(({ task }) => !task.Old && swarm.runs(task)).length;
  const age = (task) => update && (task.Old ? t.service.old : t.service.new);
  const tone = (task) => (update && task.Old && swarm.runs(task) ? 'idle' : swarm.taskTone(task));
  const words = (task) => [age(task), swarm.taskState(task)].filter(Boolean).join(', ');
  const named = ({ task, before }) => html`
    <li class=${tone(task)} key=${task.Slot || task.Node}>
      <b>${task.Slot ? `#${task.Slot} ` : ''}${task.Node && html`<${NodeLink} id=${task.Node} />`}</b>
      ${before && before !== task && html`<small><${Dot} tone="idle" /> ${words(before)}</small>`}
      <small><${Dot} tone=${tone(task)} /> ${words(task)}</small>
    </li>`;
  return html`
    <${Card} title=${t.service.replicas} aside=${update && html`<small>${service.Update.Message}</small>`}>
      ${update && html`<${Meter} label=${update} part=${done / service.Desired}
        text=${t.service.progress(done, service.Desired)} plain />`}
      ${!places.length ? html`<${Empty}>${t.overview.idle}<//>` : places.length <= maxNamed
        ? html`<ul class="replicas">${places.map(named)}</ul>`
        : html`
          <div class="squares" role="img" aria-label=${t.service.places(service.Running)}>
            ${places.slice(0, maxDrawn).map(({ task }) => html`
              <i class=${tone(task)} title="${swarm.taskName(task)}: ${words(task)}" />`)}
            ${places.length > maxDrawn && html`<small>${t.service.morePlaces(places.length - maxDrawn)}</small>`}
          </div>`}
      ${service.Running < service.Desired && !swarm.isDeployer() && html`<${Why} service=${service} />`}
    <//>`;
}

// The scheduler's own explanation, as in `meshswarm service explain`. Equal reasons are said once.
function Why({ service }) {
  const { Value } = useLookup('explain', service.ID, { every: 3000 });
  if (!Value?.Tasks?.length) return null;
  const refusal = (n) => n.Filters?.filter((f) => !f.OK).map((f) => f.Detail || f.Filter).join('; ');
  const reasons = (rows, reason, name) => html`
    <ul class="reasons">
      ${[...swarm.groupBy(rows, reason)].slice(0, maxReasons).map(([text, group]) => html`
        <li>
          <b>${group.slice(0, 3).map(name).join(', ')} ${group.length > 3 && t.service.morePlaces(group.length - 3)}</b>
          <span>${text}</span>
        </li>`)}
    </ul>`;
  const unfit = Value.Tasks.some((task) => !task.NodeID) ? (Value.Nodes ?? []).filter((n) => !n.Fits) : [];
  return html`
    <h3>${t.service.why}</h3>
    ${reasons(Value.Tasks, (task) => task.Reason, (task) => (task.Slot ? `#${task.Slot}` : task.Node))}
    ${unfit.length > 0 && html`<h3>${t.service.unfit}</h3>${reasons(unfit, refusal, (n) => n.Hostname)}`}`;
}
