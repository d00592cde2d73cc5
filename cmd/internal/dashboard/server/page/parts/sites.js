// The sites of services, with their requests on all nodes.
import { html } from '../ui.js';
import { t } from '../texts.js';
import { rate, roundTrip } from '../format.js';
import { to } from '../route.js';
import * as swarm from '../model.js';
import { Card, Dot, ServiceLink } from './basics.js';
import { Table, numberColumn } from './table.js';

/**
 * @typedef {{Route: string, ServiceID: string, URL: string, Requests: number, Errors: number, Latency: number,
 *   Limited?: number}} Site
 */

/**
 * Links to the failed requests, for a user who may read them.
 * @param {Site} site
 */
function errorRate({ Errors, ServiceID }) {
  const text = html`<span class=${Errors ? 'error' : ''}>${rate(Errors)}</span>`;
  if (!swarm.rights().Logs) return text;
  return html`<a href=${to('services', ServiceID, 'requests')} title=${t.service.requests}>${text}</a>`;
}

/** @param {Site[]} sites */
const columns = (sites) => [
  {
    title: t.sites.site,
    value: (/** @type {Site} */ site) => site.Route,
    show: (/** @type {Site} */ site) => (site.Route.startsWith('*.') ? site.Route
      : html`<a href=${site.URL} target="_blank" rel="noreferrer">${site.Route}</a>`),
  },
  {
    title: t.sites.service,
    value: (/** @type {Site} */ site) => swarm.service(site.ServiceID).Name,
    show: (/** @type {Site} */ site) => html`
      <${Dot} tone=${swarm.serviceTone(swarm.service(site.ServiceID))} said /> <${ServiceLink} id=${site.ServiceID} />`,
  },
  numberColumn(t.sites.requests, (/** @type {Site} */ site) => site.Requests, rate),
  numberColumn(t.sites.errors, (/** @type {Site} */ site) => site.Errors, rate, { show: errorRate }),
  ...(sites.some((site) => site.Limited)
    ? [numberColumn(t.sites.limited, (/** @type {Site} */ site) => site.Limited ?? 0, rate)] : []),
  numberColumn(t.sites.latency, (/** @type {Site} */ site) => site.Latency, roundTrip),
];

/** @param {(service: string) => boolean} of chooses services by their IDs */
export function sitesOf(of) {
  /** @type {Site[]} */
  const all = swarm.statsAnswer().Value?.Sites ?? [];
  return all.filter((site) => swarm.service(site.ServiceID) && of(site.ServiceID));
}

/**
 * Shows nothing if there are no sites.
 * @param {{of?: (service: string) => boolean}} props of chooses services by their IDs; without it, all.
 */
export function Sites({ of = () => true }) {
  const rows = sitesOf(of).map((site) => ({ ...site, ID: site.Route }));
  return rows.length > 0 && html`
    <${Card} title=${t.sites.title}>
      <${Table} name=${t.sites.title} rows=${rows} filter=${rows.length > 10} columns=${columns(rows)} />
    <//>`;
}
