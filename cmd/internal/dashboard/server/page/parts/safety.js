// What a disaster would cost, and whether a recovery has been rehearsed.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { ago } from '../format.js';
import { store } from '../store.js';
import * as swarm from '../model.js';
import { Badge, Card, Empty, Facts } from './basics.js';

/**
 * The server's safetyRow.
 * @typedef {object} Row
 * @property {keyof typeof tones} Verdict
 * @property {number} Saved
 * @property {number} Rehearsed
 * @property {string} [RehearsalError]
 * @property {string} [Unstarted]
 * @property {{Loss: string, Volumes: string[]}[]} [Losses]
 * @property {string[]} [Missing]
 */

const tones = {
  none: 'warn', restored: 'warn', failing: 'bad', rehearsalFailed: 'bad', gaps: 'warn', uploading: 'busy',
  untried: 'busy', rehearsed: 'good',
};
const maxLosses = 6;

/** @param {Row} row */
function stateBackup({ Verdict, Saved }) {
  if (Saved) return t.safety.saved(ago(Saved));
  return Verdict === 'none' ? t.safety.noState : t.safety.notYet;
}

/** @param {Row} row */
function losses({ Verdict, Losses = [] }) {
  if (!Losses.length) return Verdict === 'none' ? t.safety.noVolumes : t.safety.noData;

  const lines = Losses.slice(0, maxLosses).map(({ Loss, Volumes }) => t.safety.loss(Volumes, Loss));
  return Losses.length > maxLosses ? [...lines, t.safety.others] : lines;
}

/** @param {Row} row */
function rehearsal({ Rehearsed, RehearsalError, Unstarted }) {
  if (!Rehearsed) return t.safety.never;
  if (RehearsalError) return t.safety.failed(ago(Rehearsed), RehearsalError);
  return Unstarted ? t.safety.onlyRead(ago(Rehearsed), Unstarted) : t.safety.passed(ago(Rehearsed));
}

export function Safety() {
  if (swarm.isDeployer() || !swarm.services().length) return null;

  /** @type {Row | undefined} */
  const row = store.one('safety');
  if (!row) return html`<${Card} title=${t.safety.title}><${Empty}>${t.table.unknown}<//><//>`;

  const badge = html`<${Badge} tone=${tones[row.Verdict]}>${t.safety.verdict[row.Verdict]}<//>`;
  return html`
    <${Card} title=${t.safety.title} aside=${badge}>
      <${Facts} facts=${[
        [t.safety.state, stateBackup(row)],
        [t.section.volumes, losses(row)],
        [t.safety.missing, row.Missing && t.safety.names(row.Missing)],
        [t.safety.rehearsal, row.Saved && rehearsal(row)],
      ]} />
    <//>`;
}
