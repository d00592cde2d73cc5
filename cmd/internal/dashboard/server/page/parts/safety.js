// What a disaster would cost, and whether a recovery has been rehearsed.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { ago } from '../format.js';
import * as swarm from '../model.js';
import { Badge, Card, Facts } from './basics.js';

/** @typedef {{Node: string, Taken?: string, WAL?: string, Following?: boolean}} Copy */
/**
 * @typedef {object} Stats
 * @property {{Last?: string, Err?: string}} [Backups]
 * @property {{Name?: string, Service?: string}[]} [BackupGaps]
 * @property {{Last?: string, Err?: string}} [Verification]
 * @property {{Volumes: string[], Copies?: Copy[]}[]} [VolumeSets]
 */

/** @param {string} [time] */
const millis = (time) => (time ? Date.parse(time) : 0);

/**
 * Describes the volumes whose off-site copy is furthest behind.
 * @param {Stats} stats
 */
function volumeLoss({ VolumeSets = [] }) {
  const copies = VolumeSets.flatMap(({ Volumes, Copies = [] }) =>
    Copies.filter((c) => c.Node === 'outside' && c.Taken).map((c) => ({ ...c, Volumes })));
  const [oldest] = copies
    .filter((c) => !c.Following)
    .map((c) => ({ ...c, time: Math.max(millis(c.Taken), millis(c.WAL)) }))
    .sort((a, b) => a.time - b.time);
  if (oldest) return t.safety.oldest(oldest.Volumes, ago(oldest.time));
  return copies.length ? t.safety.current : t.safety.noVolumes;
}

/** @param {Stats} stats */
function rehearsal({ Verification: last }) {
  if (!last?.Last) return t.safety.never;
  return last.Err ? t.safety.failed(ago(millis(last.Last)), last.Err) : t.safety.passed(ago(millis(last.Last)));
}

/** @param {Stats} stats */
function verdict({ Backups, BackupGaps, Verification }) {
  if (!Backups?.Last) return ['warn', t.safety.verdict.none];
  if (Backups.Err || Verification?.Err) return ['bad', t.safety.verdict.failing];
  if (BackupGaps?.length) return ['warn', t.safety.verdict.gaps];
  return Verification?.Last ? ['good', t.safety.verdict.rehearsed] : ['busy', t.safety.verdict.untried];
}

export function Safety() {
  /** @type {Stats | undefined} */
  const stats = swarm.statsAnswer().Value;
  if (!stats || swarm.isDeployer() || !swarm.services().length) return null;

  const [tone, words] = verdict(stats);
  const last = millis(stats.Backups?.Last);
  const gaps = [...new Set(stats.BackupGaps?.map((gap) => gap.Name || gap.Service))];
  return html`
    <${Card} title=${t.safety.title} aside=${html`<${Badge} tone=${tone}>${words}<//>`}>
      <${Facts} facts=${[
        [t.safety.state, last ? t.safety.saved(ago(last)) : t.safety.noState],
        [t.section.volumes, volumeLoss(stats)],
        [t.safety.missing, gaps.length && t.safety.names(gaps)],
        [t.safety.rehearsal, last && rehearsal(stats)],
      ]} />
    <//>`;
}
