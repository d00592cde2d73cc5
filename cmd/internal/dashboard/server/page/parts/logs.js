// The log of all tasks of a service: live, and searchable.
import { html, useEffect, useRef, useState } from '../ui.js';
import { t } from '../texts.js';
import { stamp } from '../format.js';
import { messages, pause } from '../session.js';
import { store } from '../store.js';
import { compareNames, live } from '../model.js';
import { useParameter } from '../route.js';
import { Card, Checkbox, Empty } from './basics.js';
import { wordsOf } from './table.js';

const maxLines = 10_000;
const lineHeight = 20; // as in parts.css
// Wrapped lines differ in height, so all that are drawn are elements: the last ones, and older ones on request.
const drawnAtOnce = 500;
// Colours and other commands for terminals, and what changes the direction of text.
export const controls = /\x1b\[[0-?]*[ -/]*[@-~]|[\x00-\x08\x0b-\x1f\x7f\u202a-\u202e\u2066-\u2069]/g;

let lastID = 0;

// Makes a line of what `meshswarm logs --format json` has printed.
function parse(json) {
  const { Time, Service, Slot, Hook, Node: node, Text } = JSON.parse(json);
  const task = `${Service}.${Hook || Slot || node}`;
  return { id: ++lastID, time: Date.parse(Time), task, node, text: Text.replace(controls, '') };
}

// What the command says about the log, such as that a node is down.
const remark = (text) => ({ id: ++lastID, time: Date.now(), task: '', text, remark: true });

// An empty log sends nothing, so it counts as empty after this time.
const loadTime = 3000;

// Follows the log, and starts again with its last lines when the stream ends. The view gets new lines a few times a
// second at most.
function useLog(id) {
  const manager = store.one('link')?.Manager;
  const [log, setLog] = useState({ lines: [], loading: true });
  useEffect(() => {
    const stop = new AbortController();
    let lines = [];
    let error;
    let dirty = false;
    const loaded = setTimeout(() => (dirty = true), loadTime);
    const timer = setInterval(() => {
      if (dirty) setLog({ lines: (lines = lines.slice(-maxLines)).slice(), error });
      dirty = false;
    }, 200);
    async function follow() {
      let fresh = true;
      let rest = '';
      const known = lines.length;
      for await (const batch of messages(`logs?id=${id}`, { signal: stop.signal })) {
        for (const m of batch.filter((one) => one.Text || one.Done)) {
          [error, dirty] = [m.Error, true];
          if (m.Stderr) lines.push(remark(m.Text.trim()));
          if (m.Stderr || !m.Text) continue;

          if (fresh) [lines, fresh] = [lines.slice(known).filter((line) => line.remark), false];
          const pieces = (rest + m.Text).split('\n');
          rest = pieces.pop();
          for (const piece of pieces) lines.push(parse(piece));
        }
        if (lines.length > 2 * maxLines) lines = lines.slice(-maxLines);
      }
    }
    (async () => {
      // If it fails, the frame says that the connection is lost.
      for (; !stop.signal.aborted; await pause(3000)) await follow().catch(() => {});
    })();
    return () => {
      stop.abort();
      clearInterval(timer);
      clearTimeout(loaded);
    };
  }, [id, manager]);
  return log;
}

export function Logs({ service }) {
  const log = useLog(service.ID);
  const [query, setQuery] = useParameter('filter');
  const [task, setTask] = useParameter('task');
  // The lines stand still while the user reads back.
  const [held, setHeld] = useState();
  const lines = held ?? log.lines;
  const words = wordsOf(query);
  const shown = lines.filter((line) =>
    line.remark || ((!task || line.task === task) && words.every((word) => line.text.toLowerCase().includes(word))));
  const tasks = [...new Set([task, ...lines.map((line) => line.task)])].filter(Boolean).sort(compareNames);
  const nothing = log.loading || !live() ? t.table.loading : t.logs.none;
  const follow = (on) => setHeld(on ? undefined : lines);
  return html`
    <${Card}>
      <div class="tools">
        <input type="search" placeholder=${t.logs.search} aria-label=${t.logs.search} value=${query}
          onInput=${(e) => setQuery(e.target.value)} />
        <select aria-label=${t.logs.task} value=${task} onChange=${(e) => setTask(e.target.value)}>
          <option value="">${t.logs.all}</option>
          ${tasks.map((name) => html`<option key=${name} value=${name}>${name}</option>`)}
        </select>
        <${Checkbox} checked=${!held} onChange=${follow}>${t.logs.follow}<//>
        <button disabled=${!shown.length} onClick=${() => save(service.Name, shown)}>${t.logs.save}</button>
        <span class="muted end">${t.logs.count(shown.length)}</span>
      </div>
      ${lines.length === maxLines && html`<p class="muted">${t.logs.full(maxLines)}</p>`}
      ${log.error && html`<p class="error">${t.logs.again(log.error)}</p>`}
      ${shown.length
        ? html`<${Lines} lines=${shown} words=${words} tasks=${tasks} following=${!held} follow=${follow} />`
        : !log.error && html`<${Empty}>${lines.length ? t.logs.noMatch : nothing}<//>`}
    <//>`;
}

// Has the browser save lines as a file.
export function save(name, lines) {
  const text = lines.map(({ time, task, node, text }) =>
    `${time ? new Date(time).toISOString() : '-'} ${task && `${task}@${node} | `}${text}\n`);
  const href = URL.createObjectURL(new Blob(text, { type: 'text/plain' }));
  Object.assign(document.createElement('a'), { href, download: `${name}.log` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

function Lines({ lines, words, tasks, following, follow }) {
  const frame = useRef();
  const lastTop = useRef(0);
  const [drawn, setDrawn] = useState(drawnAtOnce);
  const fromEnd = useRef(0);
  const older = () => {
    fromEnd.current = frame.current.scrollHeight - frame.current.scrollTop;
    follow(false);
    setDrawn(drawn + drawnAtOnce);
  };
  useEffect(() => {
    frame.current.scrollTop = frame.current.scrollHeight - (following ? 0 : fromEnd.current);
  }, [drawn]);
  useEffect(() => {
    if (!following) return;
    setDrawn(drawnAtOnce);
    frame.current.scrollTop = frame.current.scrollHeight;
  }, [following, lines.at(-1), lines.length]);
  const scrolled = (event) => {
    const { scrollTop, scrollHeight, clientHeight } = event.currentTarget;
    if (following && scrollTop < lastTop.current &&
      scrollHeight - scrollTop - clientHeight > 2 * lineHeight) follow(false);
    lastTop.current = scrollTop;
  };
  return html`
    <div class="log" ref=${frame} role="group" aria-label=${t.logs.lines} tabindex="0" onScroll=${scrolled}>
      ${lines.length > drawn && html`<button onClick=${older}>${t.logs.older}</button>`}
      <div>
        ${lines.slice(-drawn).map((line) => html`
          <div key=${line.id}>
            <span class="muted">${stamp(line.time)} </span>
            <span class="hue${tasks.indexOf(line.task) % 4}" title=${line.node}>${line.task} </span>
            <span class=${line.remark ? 'error' : ''}>${marked(line.text, words)}</span>
          </div>`)}
      </div>
    </div>`;
}

export function marked(text, words) {
  if (!words.length) return text;
  const pattern = new RegExp(`(${words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')).join('|')})`, 'i');
  return text.split(pattern).map((piece, i) => (i % 2 ? html`<mark>${piece}</mark>` : piece));
}
