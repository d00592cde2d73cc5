// The past of a service or node, as charts that share their time and their cursor.
import { html, useState } from '../ui.js';
import { t } from '../texts.js';
import { byteRate, bytes, clock, cores, count, rate } from '../format.js';
import { useParameter } from '../route.js';
import { Card, Empty, NoStats } from './basics.js';

const s = t.stats;
const hour = '3600';
// least is the lowest top of the scale, so that noise stays flat. A line is its column, its name and its tone.
const charts = [
  { title: s.cpu, unit: s.cpuUnit, format: cores, least: 0.05, lines: [['CPU']] },
  { title: s.memory, format: bytes, least: 1 << 20, lines: [['Memory']] },
  { title: s.network, format: byteRate, least: 1024, lines: [['BytesIn', s.in], ['BytesOut', s.out, 'second']] },
  { title: s.connections, format: rate, least: 1, lines: [['Connections', s.new], ['Refusals', s.refused, 'bad']] },
  { title: s.disk, format: byteRate, least: 1024, lines: [['DiskRead', s.read], ['DiskWrite', s.write, 'second']] },
  { title: s.restarts, format: (n) => count(Math.round(n)), least: 2, lines: [['Restarts', '', 'bad']] },
];

// answer is that of a lookup.
export function History({ answer }) {
  const [chosen, setRange] = useParameter('range', hour);
  const range = Number(Object.hasOwn(s.ranges, chosen) ? chosen : hour);
  const [cursor, setCursor] = useState();
  const history = answer.Value?.History;
  const all = history?.Times ?? [];
  const first = all.findIndex((time) => time >= all.at(-1) - range);
  const times = all.slice(first);
  const ranges = html`
    <div class="choice" role="group" aria-label=${s.range}>
      ${Object.entries(s.ranges).map(([seconds, name]) => html`
        <button aria-pressed=${range === Number(seconds)} onClick=${() => setRange(seconds)}>${name}</button>`)}
    </div>`;
  return html`
    <${Card} title=${s.title} aside=${times.length > 1 && ranges}>
      <${NoStats} answer=${answer} />
      ${!answer.Error && times.length < 2 && html`<${Empty}>${answer.Value ? s.waiting : t.table.loading}<//>`}
      ${times.length > 1 && html`
        <div class="charts">
          ${charts.map((chart) => html`
            <${Chart} ...${chart} times=${times} cursor=${cursor} setCursor=${setCursor}
              columns=${chart.lines.map(([column]) => history[column].slice(first))} />`)}
        </div>`}
    <//>`;
}

// Splits the rows where measurements are missing: the step is much longer than those beside it.
function stretches(times) {
  const found = [[0]];
  for (let i = 1; i < times.length; i++) {
    const usual = Math.max(times[i - 1] - times[i - 2] || 0, times[i + 1] - times[i] || 0, 10);
    times[i] - times[i - 1] > 4 * usual ? found.push([i]) : found.at(-1).push(i);
  }
  return found;
}

function Chart({ title, unit, format, least, lines, times, columns, cursor, setCursor }) {
  const peak = Math.max(...columns.flat());
  const top = Math.max(peak * 1.1, least);
  const span = times.at(-1) - times[0];
  const x = (i) => (((times[i] - times[0]) / span) * 100).toFixed(2);
  const at = cursor === undefined ? times.length - 1 : Math.max(0, times.findLastIndex((time) => time <= cursor));
  const point = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    setCursor(times[0] + ((event.clientX - box.left) / box.width) * span);
  };
  const draw = (values, tone) => stretches(times).map((rows) => {
    const points = rows.map((i) => `${x(i)},${(100 - (values[i] / top) * 100).toFixed(2)}`).join(' ');
    return html`
      <polygon class=${tone} points="${x(rows[0])},100 ${points} ${x(rows.at(-1))},100" />
      <polyline class=${tone} points=${points} />`;
  });
  return html`
    <figure class="chart">
      <figcaption>
        <span>${title} <small>${unit}</small></span>
        ${lines.map(([, name, tone = 'busy'], i) => html`
          <span class=${name ? `key ${tone}` : ''}><b>${format(columns[i][at])}</b> ${name}</span>`)}
      </figcaption>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img"
        aria-label=${s.summary(title, format(columns[0].at(-1)), format(peak))}
        onPointerMove=${point} onPointerLeave=${() => setCursor()}>
        <path class="grid" d="M0 0H100M0 50H100M0 100H100" />
        ${lines.map(([, , tone = 'busy'], i) => columns[i].some(Boolean) && draw(columns[i], tone))}
        ${cursor !== undefined && html`<path class="cursor" d="M${x(at)} 0V100" />`}
      </svg>
      <small class="top">${format(top)}</small>
      <div class="axis"><small>${clock(times[0] * 1000)}</small><small>${clock(times[at] * 1000)}</small></div>
    </figure>`;
}
