// What is not as it should be, in the words of `meshswarm status`.
import { html, useState } from '../ui.js';
import { t } from '../texts.js';
import { to } from '../route.js';
import { isAdmin, problemTone, rights } from '../model.js';
import { Badge, Card } from './basics.js';

const few = 6;
const readsLogs = (command) => /^meshswarm (service|web) logs /.test(command);
const mayRun = (command) =>
  (/^meshswarm node logs /.test(command) ? isAdmin() : !readsLogs(command) || rights().Logs);

function tabLink({ Command, Kind, ID }) {
  const tab = Command.startsWith('meshswarm web ') ? 'requests' : 'logs';
  return Kind === 'service' && readsLogs(Command) && html`<a href=${to('services', ID, tab)}>${t.problems.open}</a>`;
}

// On an object's own page, its name is no link.
export function Problems({ problems, linked }) {
  const [all, setAll] = useState(false);
  if (!problems.length) return null;
  const name = (p) => (linked && p.ID && p.Kind !== 'site'
    ? html`<a href=${p.Kind === 'volume' ? to('volumes') : to(`${p.Kind}s`, p.ID)}>${p.Name}</a>`
    : html`<b>${p.Name || t.problems.swarm}</b>`);
  return html`
    <${Card} title=${problems.every((p) => p.Severity === 'info') ? t.problems.notes : t.problems.title}>
      <ul class="problems">
        ${(all ? problems : problems.slice(0, few)).map((p) => html`
          <li>
            <${Badge} tone=${problemTone(p)}>${t.problems.severity[p.Severity]}<//>
            <p>${p.Kind === 'volume' && t.problems.volume}${name(p)} ${p.Text}</p>
            ${mayRun(p.Command) && html`<code>${p.Command} ${tabLink(p)}</code>`}
          </li>`)}
      </ul>
      ${!all && problems.length > few && html`
        <button onClick=${() => setAll(true)}>${t.problems.all(problems.length)}</button>`}
    <//>`;
}
