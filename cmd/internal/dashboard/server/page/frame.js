// What is around every view: the navigation, the state of the connection, and the dialog of actions.
import { html, useEffect, useErrorBoundary, useRef, useState } from './ui.js';
import { t } from './texts.js';
import { store } from './store.js';
import { route, to } from './route.js';
import { count } from './format.js';
import * as swarm from './model.js';
import { Dot, Empty, Page } from './parts/basics.js';
import { Confirmation, announce } from './parts/confirm.js';
import { Icon } from './parts/icons.js';
import { Overview } from './views/overview.js';
import { Services, Tasks } from './views/services.js';
import { Service } from './views/service.js';
import { Stack, Stacks } from './views/stacks.js';
import { Deploy } from './views/deploy.js';
import { Node, Nodes } from './views/nodes.js';
import { Configs, Networks, Secrets, Volumes } from './views/resources.js';
import { Webhooks } from './views/webhooks.js';
import { Events } from './views/events.js';

// For each first part of an address: the view of all, that of one, what the navigation counts, and whether it
// is only for admins.
const sections = new Map([
  ['', { all: Overview }],
  ['stacks', { all: Stacks, one: Stack, rows: swarm.stacks }],
  ['services', { all: Services, one: Service, rows: swarm.services }],
  ['tasks', { all: Tasks }],
  ['nodes', { all: Nodes, one: Node, rows: swarm.nodes }],
  ['networks', { all: Networks }],
  ['volumes', { all: Volumes }],
  ['secrets', { all: Secrets }],
  ['configs', { all: Configs }],
  ['webhooks', { all: Webhooks, admin: true }],
  ['events', { all: Events }],
  ['deploy', { all: Deploy, one: Deploy, under: 'stacks' }],
]);

export function Frame() {
  const [name, id, tab] = route();
  const main = useRef();
  const focusTitle = () => main.current?.querySelector('h1')?.focus({ preventScroll: true });
  useEffect(() => {
    scrollTo(0, 0);
    focusTitle();
  }, [name, id]);
  if (store.session === 'locked') return html`<${Locked} />`;
  const section = sections.get(name);
  const view = (id ? section?.one : section?.all) ?? Nowhere;
  return html`
    <button class="skip" onClick=${focusTitle}>${t.frame.skip}</button>
    <header class="side">
      <a class="brand" href="#/"><img src="icon.svg" alt="" />meshswarm</a>
      <${Navigation} active=${section?.under ?? name} />
      <div class="side-end"><${Connection} /><${Theme} /></div>
    </header>
    <main ref=${main}>
      <${Banner} />
      ${store.table('nodes').size
        ? html`<${Guarded} key=${`${name}/${id}`} view=${view} id=${idOf(section, id)} tab=${tab} />`
        : html`<${Page} title=${t.link[linkState() === 'live' ? 'connecting' : linkState()]} />`}
      <${Confirmation} />
    </main>`;
}

// An address may have an object's name instead of its ID.
function idOf(section, id) {
  const rows = section?.rows?.() ?? [];
  return (rows.find((row) => row.ID === id) ?? rows.find((row) => row.Name === id))?.ID ?? id;
}

// A mistake in one view leaves the others usable.
function Guarded({ view, id, tab }) {
  const error = useErrorBoundary();
  return error
    ? html`<${Page} title=${t.frame.broken}><${Empty}>${String(error)}<//><//>`
    : html`<${view} id=${id} tab=${tab} />`;
}

const Nowhere = () => html`<${Page} title=${t.frame.nowhere} />`;

const Locked = () => html`
  <main class="locked">
    <img src="icon.svg" alt="" />
    <h1>${t.locked.title}</h1>
    <p>${t.locked.why}</p>
    <p>${t.locked.how}</p>
  </main>`;

const Navigation = ({ active }) => html`
  <nav aria-label=${t.frame.navigation}>
    ${[...sections].filter(([, s]) => !s.under && (!s.admin || swarm.isAdmin())).map(([name, { rows }]) => html`
      <a href=${to(name)} aria-current=${name === active ? 'page' : undefined}>
        <${Icon} name=${name || 'overview'} />${t.section[name || 'overview']}
        ${rows && html`<span class="count">${count(rows().length)}</span>`}
      </a>`)}
  </nav>`;

const linkState = () => (store.session === 'gone' ? 'gone' : (store.one('link')?.State ?? 'connecting'));

function Connection() {
  const state = linkState();
  const { Name, Role } = swarm.rights();
  // A change of manager can be over before the user has seen the banner.
  const manager = state === 'live' && swarm.manager();
  const last = useRef();
  useEffect(() => {
    if (!manager) return;
    if (last.current && manager !== last.current) announce(t.link.changed(manager), t.link.left(last.current));
    last.current = manager;
  }, [manager]);
  return html`
    <div class="connection">
      <span role="status">
        <${Dot} tone=${{ live: 'good', connecting: 'busy', leaderless: 'warn' }[state] ?? 'bad'} />
        ${state === 'live' ? t.link.live(manager) : t.link[state]}
      </span>
      ${Name && html`<small>${t.link.as(Name, Role)}</small>`}
    </div>`;
}

function Banner() {
  const text = t.banner[linkState()];
  const reason = linkState() !== 'gone' && store.one('link')?.Error;
  return html`
    <div class="banner" role="alert">
      ${text && html`<p>${text} ${reason && html`<small>${reason}</small>`}</p>`}
    </div>`;
}

function Theme() {
  const [theme, setTheme] = useState(location.search.match(/theme=(dark|light)/)?.[1] ?? 'system');
  const next = { system: 'dark', dark: 'light', light: 'system' }[theme];
  useEffect(() => {
    document.documentElement.dataset.theme = theme;
    history.replaceState(null, '', `/${theme === 'system' ? '' : `?theme=${theme}`}${location.hash}`);
  }, [theme]);
  return html`
    <button class="plain" title=${t.frame.theme[theme]} aria-label=${t.frame.theme[theme]}
      onClick=${() => setTheme(next)}>
      <${Icon} name="theme" />
    </button>`;
}
