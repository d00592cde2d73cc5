// The tables of the swarm, kept up to date by the server's stream. A table that changes is replaced, so what is derived
// from it can be remembered by its identity.
import { SessionEnded, messages, openSession, pause, resumeSession } from './session.js';

const none = new Map();
let tables = {};
let listener = () => {};

export const store = {
  // "locked" (no session), "opening", "open", or "gone" (the command has ended).
  session: 'opening',
  table: (name) => tables[name] ?? none,
  // The value of a table with one row.
  one: (name) => tables[name]?.get(''),
  onChange(f) {
    listener = f;
  },
};

export function setSession(state) {
  store.session = state;
  listener();
}

function apply(delta) {
  for (const [name, rows] of Object.entries(delta)) {
    const table = (tables[name] = new Map(tables[name]));
    for (const [id, row] of Object.entries(rows)) row === null ? table.delete(id) : table.set(id, row);
  }
}

// A page that nobody sees lets go of its stream after a while, so that the managers have nothing to do for it.
const hiddenFor = 60_000;
let stream;
let hiding;
document.addEventListener('visibilitychange', () => {
  clearTimeout(hiding);
  if (document.hidden) hiding = setTimeout(() => stream?.abort(), hiddenFor);
});
const nextVisibility = () => new Promise((done) => document.addEventListener('visibilitychange', done, { once: true }));

let following = false;

// Opens a session with a link's token, or without one goes on with the present one, and follows the swarm while it
// lasts.
export async function connect(token) {
  try {
    if (token) await openSession(token);
  } catch {
    if (!resumeSession()) return setSession('locked');
  }
  if (following) return;
  for (following = true; following;) {
    stream = new AbortController();
    try {
      await follow(stream.signal);
    } catch (error) {
      following = !(error instanceof SessionEnded);
    }
    if (stream.signal.aborted) {
      if (document.hidden) await nextVisibility();
    } else {
      setSession(following ? 'gone' : 'locked');
      if (following) await pause(3000);
    }
  }
}

async function follow(signal) {
  let first = true;
  for await (const deltas of messages('stream', { signal })) {
    if (first) tables = {};
    first = false;
    deltas.forEach(apply);
    setSession('open');
  }
}

// Returns a function that computes something from tables, again only when one of them has changed.
export function derived(names, compute) {
  let from = [];
  let value;
  return () => {
    const now = names.map(store.table);
    if (now.some((table, i) => table !== from[i])) value = compute(...(from = now));
    return value;
  };
}
