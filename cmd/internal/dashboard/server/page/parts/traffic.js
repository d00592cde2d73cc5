// Who talks to whom: a picture, and the same as a table.
import { html, useEffect, useRef, useState } from '../ui.js';
import { t } from '../texts.js';
import { to } from '../route.js';
import { byteRate, bytes, rate, roundTrip } from '../format.js';
import * as swarm from '../model.js';
import { Card, Dot, Empty, NoStats, ServiceLink, replicas } from './basics.js';
import { arrange } from './layout.js';
import { Table, numberColumn } from './table.js';

const maxDrawn = 30;
const box = { width: 156, height: 52 }; // as in pictures.css
const rowHeight = 76;
const nameOf = (id) => (id ? swarm.service(id).Name : t.traffic.outside);

export function Traffic({ pairs }) {
  const answer = swarm.statsAnswer();
  const [open, setOpen] = useState(innerWidth <= 800); // a phone shows only a part of the picture
  const between = pairs.filter((pair) => pair.From !== pair.To);
  const drawn = between
    .sort((a, b) => b.Refusals - a.Refusals || b.Bytes - a.Bytes)
    .slice(0, maxDrawn)
    .sort((a, b) => Boolean(a.From) - Boolean(b.From) || swarm.compareNames(nameOf(a.From), nameOf(b.From)) ||
      swarm.compareNames(nameOf(a.To), nameOf(b.To)));
  return html`
    <${Card} title=${t.traffic.title}
      aside=${between.length > maxDrawn && html`<small>${t.traffic.busiest(maxDrawn)}</small>`}>
      <${NoStats} answer=${answer} />
      ${!answer.Error && !pairs.length && html`<${Empty}>${t.traffic.none}<//>`}
      ${drawn.length > 0 && html`<${Picture} pairs=${drawn} />`}
      ${pairs.length > 0 && html`
        <details open=${open} onToggle=${(e) => setOpen(e.target.open)}>
          <summary>${t.traffic.table}</summary>
          ${open && html`<${Pairs} pairs=${pairs} />`}
        </details>`}
    <//>`;
}

function useWidth(element) {
  const [width, setWidth] = useState(0);
  useEffect(() => {
    const observer = new ResizeObserver(([entry]) => requestAnimationFrame(() => setWidth(entry.contentRect.width)));
    observer.observe(element.current);
    setWidth(element.current.clientWidth);
    return () => observer.disconnect();
  }, []);
  return width;
}

function Picture({ pairs }) {
  const frame = useRef();
  const room = useWidth(frame);
  const [marked, setMarked] = useState();
  const { columns, rows, places, paths } = arrange(pairs);
  const gap = Math.max(116, Math.min(220, Math.floor((room - 8 - columns * box.width) / (columns - 1))));
  const size = { width: columns * (box.width + gap) - gap, height: rows * rowHeight };
  const x = (place) => place.column * (box.width + gap);
  const y = (place) => (place.row + 0.5) * rowHeight;
  const lines = spread(paths, y).map((line) => ({ ...line, ...shape(line, x, gap) }));
  const tone = ({ edge }) => [
    edge.Refusals ? 'bad' : edge.Bytes || edge.Connections ? 'busy' : 'idle',
    marked !== undefined && marked !== edge.From && marked !== edge.To ? 'faint' : '',
  ].join(' ');
  return html`
    <div class="traffic" ref=${frame} role="group" aria-label=${t.traffic.picture} tabindex="0">
      <div style=${{ width: `${size.width}px`, height: `${size.height}px` }}>
        <svg ...${size} aria-hidden="true">
          ${lines.map((line) => html`
            <g class=${tone(line)}>
              <path d=${line.path} stroke-width=${Math.max(1.5, Math.log10(line.edge.Bytes + 1) * 0.55)} />
              <path class="arrow" d=${line.arrow} />
            </g>`)}
          ${lines.map((line) => html`
            <text class=${tone(line)} ...${line.label}>
              ${line.edge.Refusals ? t.traffic.refused(rate(line.edge.Refusals)) : byteRate(line.edge.Bytes)}
            </text>`)}
        </svg>
        ${[...places].map(([id, place]) => html`
          <${Box} key=${id} id=${id} mark=${setMarked}
            style=${{ left: `${x(place)}px`, top: `${y(place) - box.height / 2}px` }} />`)}
      </div>
    </div>`;
}

// Gives each path its heights. The lines at one side of a box keep apart, in the order of where they lead.
function spread(paths, y) {
  const lines = paths.map((path) => ({ ...path, heights: path.places.map(y) }));
  for (const [end, next] of [[0, 1], [-1, -2]]) {
    for (const group of swarm.groupBy(lines, (line) => line.places.at(end)).values()) {
      group.sort((a, b) => y(a.places.at(next)) - y(b.places.at(next)));
      const step = Math.min(16, (box.height - 12) / group.length);
      group.forEach((line, i) => {
        line.heights[end ? line.heights.length - 1 : 0] += (i - (group.length - 1) / 2) * step;
        line[end ? 'arriving' : 'leaving'] = group.length;
      });
    }
  }
  return lines;
}

function shape({ places, heights, turned, leaving, arriving }, x, gap) {
  const start = x(places[0]) + box.width;
  const end = x(places.at(-1));
  let path = `M${start + (turned ? 7 : 0)} ${heights[0]}`;
  for (let i = 1; i < places.length; i++) {
    const left = x(places[i]);
    const last = i === places.length - 1;
    path += `C${left - gap / 2} ${heights[i - 1]} ${left - gap / 2} ${heights[i]} ` +
      `${left - (last && !turned ? 7 : 0)} ${heights[i]}`;
    if (!last) path += `h${box.width}`;
  }
  // The label is where its line has the fewest neighbours. along is the curve's parameter.
  const along = leaving > arriving ? 0.66 : leaving < arriving ? 0.34 : turned ? 0.3 : 0.5;
  const rise = along * along * (3 - 2 * along);
  const label = places.length > 2
    ? { x: x(places[1]) + box.width / 2, y: heights[1] }
    : { x: start + gap * (0.5 + (along - 0.5) * 0.7), y: heights[0] + (heights[1] - heights[0]) * rise };
  return { path, label, arrow: turned ? `M${start} ${heights[0]}l9-5v10z` : `M${end} ${heights.at(-1)}l-9-5v10z` };
}

function Box({ id, mark, style }) {
  const marks = {
    onPointerEnter: () => mark(id), onFocus: () => mark(id), onPointerLeave: () => mark(), onBlur: () => mark(),
  };
  if (!id) {
    return html`
      <div class="box outside" style=${style} ...${marks}>
      <b>${t.traffic.outside}</b><small>${t.traffic.published}</small>
    </div>`;
  }
  const s = swarm.service(id);
  return html`
    <a class="box ${swarm.serviceTone(s)}" style=${style} href=${to('services', id)} title=${s.Name} ...${marks}>
      <b>${s.Name}</b>
      <small>
        <${Dot} tone=${swarm.serviceTone(s)} said /> ${replicas(s)} · ${bytes(swarm.serviceStats(id)?.Memory)}
      </small>
    </a>`;
}

const side = (title, key) => ({
  title, value: (pair) => nameOf(pair[key]),
  show: (pair) => (pair[key] ? html`<${ServiceLink} id=${pair[key]} />` : t.traffic.outside),
});

const Pairs = ({ pairs }) => html`
  <${Table} name=${t.traffic.pairs} rows=${pairs} filter=${pairs.length > 10} columns=${[
    side(t.column.from, 'From'),
    side(t.column.to, 'To'),
    numberColumn(t.column.sent, (pair) => pair.Sent, byteRate),
    numberColumn(t.column.received, (pair) => pair.Received, byteRate),
    numberColumn(t.column.connections, (pair) => pair.Connections, rate),
    numberColumn(t.column.refused, (pair) => pair.Refusals,
      (n) => html`<span class=${n ? 'error' : ''}>${rate(n)}</span>`),
    numberColumn(t.column.retransmitted, (pair) => pair.Retransmissions, rate),
    numberColumn(t.column.roundTrip, (pair) => pair.RTT, roundTrip),
  ]} />`;
