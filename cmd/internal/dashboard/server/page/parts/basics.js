// The small things that views are made of.
import { html, useEffect } from '../ui.js';
import { t } from '../texts.js';
import { to } from '../route.js';
import { ago, moment } from '../format.js';
import * as swarm from '../model.js';

// A view. above is a link to what it belongs to.
export function Page({ title, above, badge, note, actions, children }) {
  useEffect(() => void (document.title = `${title} · meshswarm`), [title]);
  return html`
    <div class="head">
      <div>
        ${above && html`<div class="above">${above}</div>`}
        <div class="title"><h1 tabindex="-1">${title}</h1>${badge}</div>
        ${note && html`<p class="muted">${note}</p>`}
      </div>
      ${actions && html`<div class="buttons">${actions}</div>`}
    </div>
    ${children}`;
}

export const Card = ({ title, aside, children }) => html`
  <section class="card">
    ${title && html`<div class="card-head"><h2>${title}</h2>${aside}</div>`}
    ${children}
  </section>`;

// The links to the views of one object. path is its address, and each name is a key of t.service.
export const Tabs = ({ label, path, names, active }) => names.length > 1 && html`
  <nav class="tabs" aria-label=${label}>
    ${names.map((name) => html`
      <a href=${to(...path, name)} aria-current=${name === active ? 'page' : undefined}>${t.service[name]}</a>`)}
  </nav>`;

export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;

// Tones differ in shape, too. With said, a screen reader gets the tone's word.
export const Dot = ({ tone, said }) =>
  html`<span class="dot ${tone}" role=${said && 'img'} aria-label=${said && t.tone[tone]} />`;

export const Badge = ({ tone, children }) =>
  html`<span class="badge ${tone}"><${Dot} tone=${tone} />${children}</span>`;

export const Ago = ({ time }) => html`<span title=${moment(time)}>${ago(time)}</span>`;

// A meter warns when it is nearly full, unless it is plain.
export function Meter({ label, part, text, plain }) {
  const tone = plain || !(part > 0.75) ? 'busy' : part > 0.9 ? 'bad' : 'warn';
  return html`
    <div class="meter">
      <span>${label}</span><span>${text}</span>
      <div class=${tone}><div style=${{ width: `${Math.min(1, part || 0) * 100}%` }} /></div>
    </div>`;
}

export const Checkbox = ({ checked, onChange, children }) => html`
  <label class="check">
    <input type="checkbox" checked=${checked} onChange=${(e) => onChange(e.target.checked)} />${children}
  </label>`;

// Pairs of a name and a value or a list of values. Those without any are left out.
export const Facts = ({ facts }) => html`
  <dl class="facts">
    ${facts.filter(([, value]) => value && value.length !== 0).map(([name, value]) => html`
      <div><dt>${name}</dt>${[value].flat().map((one) => html`<dd>${one}</dd>`)}</div>`)}
  </dl>`;

// The labels that a deploy sets only repeat the stack and the image.
export const labelList = (labels) =>
  Object.entries(labels ?? {})
    .filter(([k]) => !k.startsWith('com.docker.stack.'))
    .map(([k, v]) => (v ? `${k}=${v}` : k));

export function ServiceLink({ id }) {
  const s = swarm.service(id);
  return s ? html`<a href=${to('services', id)}>${s.Name}</a>` : '–';
}

export function NodeLink({ id }) {
  const n = swarm.node(id);
  return n ? html`<a href=${to('nodes', id)}>${n.Name}</a>` : '–';
}

export const StackLink = ({ name }) => (name ? html`<a href=${to('stacks', name)}>${name}</a>` : '–');

// A service that has done its work, such as a migration, is shown like a job.
export const idleJob = (s) => !s.Desired && (s.Mode.endsWith('job') || s.Finished > 0);
export const replicas = (s) => t.service.stack[s.StackState]
  ?? (idleJob(s) ? jobState(s) : t.service.running(s.Running, s.Desired));
const jobState = (s) => (s.Runs ? lastRun(s.Runs) : t.service.completed(s.Finished ?? s.Completed));

/**
 * The state of a scheduled job's newest run.
 * @param {{Current: number, Last: number, Failed: boolean}} runs
 * @returns {string}
 */
export function lastRun({ Current, Last, Failed }) {
  const words = t.service.run;
  if (Current) return `${words.started} ${ago(Current)}`;
  return Last ? `${Failed ? words.failed : words.complete} ${ago(Last)}` : words.never;
}

// Says why there are no numbers, if the manager has not given any.
export const NoStats = ({ answer }) =>
  answer.Error && html`<${Empty}>${t.stats.failed(answer.Error)}<//>`;
