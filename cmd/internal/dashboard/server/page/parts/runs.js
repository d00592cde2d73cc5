// The schedule of a job, and its runs.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { duration, moment, stamp } from '../format.js';
import { Badge, Card, Facts, lastRun } from './basics.js';
import { Table, numberColumn } from './table.js';

/** @typedef {{Started: number, Ended: number, Running: boolean, Failed: boolean, Error?: string}} Run */

/** @param {Run} run */
const outcome = (run) => t.service.run[run.Running ? 'running' : run.Failed ? 'failed' : 'complete'];
/** @param {Run} run */
const tone = (run) => (run.Failed ? 'bad' : run.Running ? 'busy' : 'good');

/**
 * The times may come from different clocks.
 * @param {Run} run
 */
function took(run) {
  const end = run.Running ? Date.now() : run.Ended;
  return end ? Math.max(0, end - run.Started) : undefined;
}

// They are made anew each time, so that the duration of a run in progress grows.
const columns = () => [
  { title: t.column.started, value: (/** @type {Run} */ run) => stamp(run.Started) },
  {
    title: t.column.state, value: outcome,
    show: (/** @type {Run} */ run) => html`<${Badge} tone=${tone(run)}>${outcome(run)}<//>`,
  },
  { title: t.column.message, value: (/** @type {Run} */ run) => run.Error },
  numberColumn(t.column.duration, took, duration),
];

/**
 * @param {{runs: {Schedule: string, Current: number, Last: number, Next: number, Failed: boolean, History?: Run[]}}}
 *   props
 */
export const Runs = ({ runs }) => html`
  <${Card} title=${t.service.schedule}>
    <${Facts} facts=${[
      [t.service.when, runs.Schedule === 'manual' ? t.service.onRequest : runs.Schedule],
      [t.service.nextRun, moment(runs.Next)],
      [t.service.lastRun, lastRun(runs)],
    ]} />
  <//>
  ${runs.History && html`
    <${Card} title=${t.service.runs}>
      <${Table} name=${t.service.runs} rows=${runs.History} filter=${false} columns=${columns()} />
    <//>`}`;
