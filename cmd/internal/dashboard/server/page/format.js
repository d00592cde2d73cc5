// Numbers and times for users. A value that is not known is a dash.
import { t } from './texts.js';

const known = (format) => (value) => (value == null || Number.isNaN(value) ? '–' : format(value));
const short = (n) => String(n >= 100 ? Math.round(n) : Number(n.toPrecision(n >= 10 ? 3 : 2)));

export const count = known((n) => n.toLocaleString('en'));

export const bytes = known((n) => {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let i = 0;
  for (; n >= 1000 && i < units.length - 1; i++) n /= 1024;
  return `${i ? short(n) : Math.round(n)} ${units[i]}`;
});

export const byteRate = known((n) => `${bytes(n)}/s`);
export const rate = known((n) => `${n > 0 && n < 0.01 ? '<0.01' : short(n)}/s`);
export const percent = known((part) =>
  `${part < 0.0005 ? 0 : part < 0.1 ? (part * 100).toFixed(1) : short(part * 100)}%`);
// CPU is counted in cores everywhere, as in `meshswarm status`.
export const cores = known((n) => n.toFixed(2));
export const roundTrip = (seconds) => (seconds ? `${short(seconds * 1000)} ms` : '–');

export function ago(ms) {
  const s = Math.max(0, (Date.now() - ms) / 1000);
  if (!ms) return '–';
  if (s < 5) return t.time.now;
  const [size, unit] = [[86400, 'd'], [3600, 'h'], [60, 'min'], [1, 's']].find(([size]) => s >= size);
  return t.time.ago(`${Math.floor(s / size)} ${unit}`);
}

export const duration = known((ms) => {
  const s = Math.round(ms / 1000);
  if (s < 60) return `${ms < 10_000 ? (ms / 1000).toFixed(1) : s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
});

const clockFormat = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium', hourCycle: 'h23' });
export const clock = known((ms) => clockFormat.format(ms));
// In local time: 2026-01-31 23:59:59.
export const stamp = known((ms) =>
  new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace('T', ' '));
const momentFormat = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23' });
export const moment = (ms) => (ms ? momentFormat.format(ms) : '');

// An image's name without the digest that the swarm has pinned.
export const image = (name) => name?.replace(/(?<=.)@sha256:[0-9a-f]+$/, '') || '–';
