// Searches what the nodes keep of a stack or a service: the logs of its tasks, and the failed requests of its sites.
import { html, useEffect, useRef, useState } from '../ui.js';
import { t } from '../texts.js';
import { clock, stamp } from '../format.js';
import { useParameter } from '../route.js';
import { messages } from '../session.js';
import { Card, Empty } from './basics.js';
import { controls, marked, save } from './logs.js';
import { Table, numberColumn } from './table.js';

/**
 * @typedef {object} Request
 * @property {number} Status
 * @property {string} Method
 * @property {string} Host
 * @property {string} Path
 * @property {number} Duration in nanoseconds
 * @property {string} Task
 * @property {string} Reason
 * @property {number} Port on which the task has refused the connection, or 0
 */
/**
 * @typedef {{Time: number, Service: string, Node: string, Slot: number, Deploy: number, Text: string, Gap?: boolean,
 *   Hook?: string, Request?: Request}} Line
 */
/** @typedef {{Lines?: Line[], Warnings?: string[], More?: boolean, Error?: string}} Found */
/** @typedef {{stack?: {Name: string}, service?: {Name: string, Stack: string}}} Subject */
/** @typedef {{text: string, since: string, until: string}} Form its times are local */

const day = 24 * 3600e3;

/**
 * Returns the parameters of a search. A service is named, so that one that was created again finds its earlier logs.
 * @param {Subject} subject
 * @param {Form} form
 * @param {Record<string, string>} fixed
 */
function queryOf({ stack, service }, { text, since, until }, fixed) {
  const query = new URLSearchParams({ ...fixed, stack: stack?.Name ?? service?.Stack ?? '', 'ignore-case': '1' });
  if (service) query.set('service', service.Name);
  if (text) query.set('grep', text);
  if (since) query.set('since', new Date(since).toJSON() ?? since);
  if (until) query.set('until', new Date(until).toJSON() ?? until);
  return String(query);
}

/**
 * Searches at once, and again whenever the query changes or the form is sent. The result is undefined meanwhile.
 * @param {string} query
 * @param {Form} sent
 */
function useFound(query, sent) {
  const [found, setFound] = useState(/** @type {Found | undefined} */ (undefined));
  useEffect(() => {
    const stop = new AbortController();
    if (sent.since && sent.until && sent.since > sent.until) {
      setFound({ Error: t.search.reversed });
      return undefined;
    }
    setFound(undefined);
    (async () => {
      for await (const [answer] of messages(`search?${query}`, { signal: stop.signal })) setFound(answer);
    })().catch((error) => stop.signal.aborted || setFound({ Error: error.message }));
    return () => stop.abort();
  }, [query, sent]);
  return found;
}

/**
 * @param {{subject: Subject, fixed: Record<string, string>, none: string,
 *   view: (props: {lines: Line[], text: string}) => unknown}} props
 */
function Search({ subject, fixed, none, view }) {
  const [yesterday] = useState(stamp(Date.now() - day).slice(0, 16).replace(' ', 'T'));
  const [text, keepText] = useParameter('text');
  const [since, keepSince] = useParameter('since', yesterday);
  const [until, keepUntil] = useParameter('until');
  const [form, setForm] = useState({ text, since, until });
  const [sent, setSent] = useState({ ...form, at: Date.now() });
  const found = useFound(queryOf(subject, sent, fixed), sent);
  const lines = found?.Lines ?? [];
  const edit = (/** @type {keyof Form} */ name) => (/** @type {{target: HTMLInputElement}} */ event) =>
    setForm({ ...form, [name]: event.target.value });
  const send = (/** @type {Event} */ event) => {
    event.preventDefault();
    keepText(form.text);
    keepSince(form.since);
    keepUntil(form.until);
    setSent({ ...form, at: Date.now() });
  };
  const saveLines = () => save((subject.service ?? subject.stack)?.Name, lines.map((line) => ({
    time: line.Time, task: t.search.task(line).split('@')[0], node: line.Node, text: line.Text.replace(controls, ''),
  })));
  const status = found?.Error ? '' : `${t.search.count(lines.length, found?.More)} ${t.search.asOf(clock(sent.at))}`;
  return html`
    <${Card}>
      <form class="tools" onSubmit=${send}>
        <input type="search" placeholder=${t.search.text} aria-label=${t.search.text} value=${form.text}
          onInput=${edit('text')} />
        <label class="time">
          ${t.search.since}<input type="datetime-local" step="1" value=${form.since} onInput=${edit('since')} />
        </label>
        <label class="time">
          ${t.search.until}<input type="datetime-local" step="1" value=${form.until} onInput=${edit('until')} />
        </label>
        <button type="submit">${t.search.button}</button>
        <button type="button" disabled=${!lines.length} onClick=${saveLines}>${t.logs.save}</button>
        <span class="muted end" role="status">${found ? status : t.search.busy}</span>
      </form>
      ${[found?.Error, ...(found?.Warnings ?? [])].map((text) => text && html`<p class="error">${text}</p>`)}
      ${lines.length > 0 && html`<${view} lines=${lines} text=${sent.text} />`}
      ${found && !found.Error && !lines.length && html`<${Empty}>${none}<//>`}
    <//>`;
}

/** @param {{lines: Line[], text: string}} props */
function LogLines({ lines, text }) {
  const frame = useRef(/** @type {HTMLElement | null} */ (null));
  useEffect(() => frame.current?.scrollTo(0, frame.current.scrollHeight), [lines]);
  const services = [...new Set(lines.map((line) => line.Service))].sort();
  return html`
    <div class="log" ref=${frame} role="group" aria-label=${t.logs.lines} tabindex="0">
      <div>
        ${lines.map((line) => html`
          <div>
            <span class="muted">${stamp(line.Time)} </span>
            <span class="hue${services.indexOf(line.Service) % 4}">${t.search.task(line)} </span>
            ${line.Deploy > 0 && html`<span class="muted">${t.search.deploy(line.Deploy)} </span>`}
            <span class=${line.Gap ? 'error' : ''}>${marked(line.Text.replace(controls, ''), text ? [text] : [])}</span>
          </div>`)}
      </div>
    </div>`;
}

/** @typedef {Request & Line} Row */

/** @param {Row} r */
const reason = (r) => (r.Port ? t.search.refused(r.Port, r.Reason === 'starting') : r.Reason);

const requestColumns = [
  { title: t.search.time, value: (/** @type {Row} */ r) => stamp(r.Time) },
  { title: t.search.status, value: (/** @type {Row} */ r) => String(r.Status) },
  { title: t.search.request, value: (/** @type {Row} */ r) => `${r.Method} ${r.Host}${r.Path}` },
  { title: t.column.reason, value: reason },
  { title: t.logs.task, value: (/** @type {Row} */ r) => r.Task.slice(0, 12) },
  { title: t.search.entry, value: (/** @type {Row} */ r) => r.Node },
  numberColumn(t.column.duration, (/** @type {Row} */ r) => r.Duration / 1e6, t.search.milliseconds),
];

/** @param {{lines: Line[]}} props */
function RequestTable({ lines }) {
  const rows = lines.flatMap((line, ID) => (line.Request ? { ...line, ...line.Request, ID } : [])).reverse();
  const gaps = lines.filter((line) => !line.Request).slice(-3);
  return html`
    ${gaps.map((line) => html`<p class="error">${stamp(line.Time)} ${line.Node}: ${line.Text}</p>`)}
    <${Table} name=${t.service.requests} rows=${rows} filter=${false} columns=${requestColumns} />`;
}

/** @param {Subject} subject */
export const LogSearch = (subject) =>
  html`<${Search} subject=${subject} fixed=${{}} none=${t.logs.noMatch} view=${LogLines} />`;

/** @param {Subject} subject */
export const FailedRequests = (subject) => html`
  <${Search} subject=${subject} fixed=${{ kind: 'requests', status: '5xx' }} none=${t.search.noRequest}
    view=${RequestTable} />`;
