// Requests to the dashboard's server. While the page is open, the session's key is only in this module's memory.
import { useEffect, useState } from './ui.js';
import { t } from './texts.js';

let key = '';

// The key crosses a reload in the storage of this tab and port. A cookie would go to every port of the machine.
export function storage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return undefined; // the browser forbids it: a reload needs a new link
  }
}
addEventListener('pagehide', () => key && storage((s) => s.setItem('key', key)));
addEventListener('pageshow', (event) => event.persisted && resumeSession());

// Takes the key that the page had before a reload, and reports whether there is one.
export function resumeSession() {
  key = storage((s) => s.getItem('key')) ?? key;
  storage((s) => s.removeItem('key'));
  return Boolean(key);
}

export class SessionEnded extends Error {}

async function request(path, { bearer = key, ...options } = {}) {
  const response = await fetch(`/api/${path}`, { ...options, headers: { Authorization: `Bearer ${bearer}` } })
    .catch(() => Promise.reject(new Error(t.link.noAnswer)));
  if (response.status === 401) throw new SessionEnded(await response.text());
  if (!response.ok) throw new Error(await response.text());
  return response;
}

// Spends a link's token.
export async function openSession(token) {
  key = await (await request('session', { method: 'POST', bearer: token })).json();
}

// Yields the messages of a response as they come, those of one piece in one list.
export async function* messages(path, options) {
  const reader = (await request(path, options)).body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = '', piece; !(piece = await reader.read()).done;) {
    const lines = piece.value.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop();
    if (lines.length) yield lines.map((line) => JSON.parse(line));
  }
}

// Runs an action, and returns its output; a failure is thrown. printed gets all output so far, and heard each message.
// The action goes on after signal has ended the wait.
export async function act(action, { printed, heard, signal } = {}) {
  const Content = action.Content && (await base64(action.Content));
  const body = JSON.stringify({ ...action, Content });
  let text = '';
  for await (const batch of messages('action', { method: 'POST', body, signal })) {
    for (const m of batch) {
      heard?.(m);
      text += m.Text ?? '';
      printed?.(text);
      if (m.Error) throw new Error(m.Error);
      if (m.Done) return text;
    }
  }
  throw new Error(t.confirm.lost);
}

export const dismiss = (outcome) => act({ Do: 'dismiss', Target: outcome }).catch(() => {});

// Most refusals arrive within this time.
const refusalTime = 2000;

// Begins a change, and returns when it has ended or is under way. Its outcome is then in the table "outcomes". An
// early failure is thrown instead, unless shown() says that nobody would see it.
export async function begin(action, { shown, printed, heard }) {
  const stop = new AbortController();
  let outcome;
  const listen = (m) => {
    heard?.(m);
    if (!m.Outcome) return;
    outcome = m.Outcome;
    setTimeout(() => stop.abort(), refusalTime); // a browser has few connections
  };
  try {
    await act(action, { printed, heard: listen, signal: stop.signal });
  } catch (error) {
    if (stop.signal.aborted || (outcome && !shown())) return;
    if (outcome) dismiss(outcome);
    throw error;
  }
}

async function base64(content) {
  const bytes = new Uint8Array(await new Blob([content]).arrayBuffer());
  return btoa(Array.from(bytes, (b) => String.fromCharCode(b)).join(''));
}

export function terminalSocket(task, command) {
  const query = new URLSearchParams({ task, command });
  return new WebSocket(`ws://${location.host}/api/terminal?${query}`, ['meshswarm.terminal', key]);
}

export const pause = (ms) => new Promise((done) => setTimeout(done, ms));

// Asks the manager about one thing, again and again, and at once when again changes: {Value}, {Error}, or {}
// before the first answer.
/** @type {(what: string, id: string, options?: {every?: number, again?: string}) => any} */
export function useLookup(what, id, { every = 5000, again } = {}) {
  const [answer, setAnswer] = useState({});
  useEffect(() => {
    const stop = new AbortController();
    (async () => {
      for (; !stop.signal.aborted; await pause(every)) {
        if (document.hidden) continue;
        try {
          setAnswer(await (await request(`lookup/${what}?id=${id}`, { signal: stop.signal })).json());
        } catch {
          // The frame says that the connection is lost.
        }
      }
    })();
    return () => stop.abort();
  }, [what, id, again, every]);
  return answer;
}
