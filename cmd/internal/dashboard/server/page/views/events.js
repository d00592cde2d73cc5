// What has happened, the latest first.
import { html, useState } from '../ui.js';
import { t } from '../texts.js';
import { to, useParameter } from '../route.js';
import { ago, clock, image, moment } from '../format.js';
import { derived } from '../store.js';
import * as swarm from '../model.js';
import { Card, Dot, Empty, Page } from '../parts/basics.js';
import { wordsOf } from '../parts/table.js';

const pageSize = 100;

function ofEvent({ ID, Time, Kind, Action, Object: id, Attributes }) {
  const values = Attributes ?? {};
  const changes = Object.keys(values).filter((key) => key.endsWith('.new')).map((key) => {
    const what = key.slice(0, -'.new'.length);
    return `${t.events.change[what] ?? what} ` +
      `${[values[`${what}.old`], values[key]].filter(Boolean).map(image).join(' → ')}`;
  });
  const troubled = values['state.new'] === 'down' || /paused|rollback_started/.test(values['updatestate.new']);
  const name = values.name || swarm.node(id)?.Name || id; // the first node is created before it has a name
  return {
    ID, Time, kind: Kind, id, name, text: changes.join(', ') || (t.events.action[Action] ?? Action),
    tone: troubled ? 'bad' : ({ create: 'good', remove: 'idle', lost: 'bad' }[Action] ?? 'busy'),
  };
}

const ofFailure = (task) => ({
  ID: task.ID, Time: task.Since, kind: t.events.task, id: task.Service, name: swarm.taskName(task),
  text: [task.State, task.Error].filter(Boolean).join(': '), tone: 'bad',
});

const entries = derived(['events', 'tasks', 'services', 'nodes'], (events) =>
  [...[...events.values()].map(ofEvent), ...swarm.tasks().filter(swarm.failed).map(ofFailure)]
    .sort((a, b) => b.Time - a.Time));

export function Events() {
  const [query, setQuery] = useParameter('filter');
  const [length, setLength] = useState(pageSize);
  const words = wordsOf(query);
  const found = entries().filter((e) => {
    const text = `${e.kind} ${e.name} ${e.text}`.toLowerCase();
    return words.every((word) => text.includes(word));
  });
  const label = t.table.filter(t.section.events);
  const name = (e) => {
    const section = swarm.service(e.id) ? 'services' : swarm.node(e.id) && 'nodes';
    return section ? html`<a href=${to(section, e.id)}>${e.name}</a>` : html`<b>${e.name}</b>`;
  };
  return html`
    <${Page} title=${t.section.events} note=${swarm.isDeployer() ? t.events.onlyFailures : t.events.note}>
      <${Card}>
        <div class="tools">
          <input type="search" placeholder=${label} aria-label=${label} value=${query}
            onInput=${(e) => setQuery(e.target.value)} />
        </div>
        ${!found.length && html`<${Empty}>${query ? t.table.noMatch : t.events.none}<//>`}
        <ol class="timeline">
          ${found.slice(0, length).map((e) => html`
            <li key=${e.ID}>
              <small title=${moment(e.Time)}>${clock(e.Time)}</small>
              <${Dot} tone=${e.tone} />
              <p><span class="muted">${e.kind}</span> ${name(e)} ${e.text}</p>
              <small class="minor">${ago(e.Time)}</small>
            </li>`)}
        </ol>
        ${found.length > length && html`
          <button onClick=${() => setLength(length + pageSize)}>${t.events.more}</button>`}
      <//>
    <//>`;
}
