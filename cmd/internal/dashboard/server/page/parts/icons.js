// Line drawings of 20 by 20.
import { html } from '../ui.js';

const paths = {
  overview: 'M3 3h6v8H3zM12 3h5v4h-5zM12 10h5v7h-5zM3 14h6v3H3z',
  stacks: 'M10 3l7.5 3.5L10 10 2.5 6.5zM2.5 10.2 10 13.7l7.5-3.5M2.5 13.7 10 17.2l7.5-3.5',
  services: 'M10 2.5l6.5 3.7v7.6L10 17.5l-6.5-3.7V6.2zM3.5 6.2 10 10l6.5-3.8M10 10v7.5',
  tasks: 'M3 5h1M7 5h10M3 10h1M7 10h10M3 15h1M7 15h10',
  nodes: 'M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.5M6 14h.5',
  networks: 'M8 2.5h4v4H8zM2.5 13.5h4v4h-4zM13.5 13.5h4v4h-4zM10 6.5V10M4.5 13.5V10h11v3.5',
  volumes: 'M4 5c0-3 12-3 12 0s-12 3-12 0v10c0 3 12 3 12 0V5M4 10c0 3 12 3 12 0',
  secrets: 'M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3M10 12.5v1',
  configs: 'M5 2.5h6.5L15 6v11.5H5zM8 10h4M8 13.5h4',
  webhooks: 'M3.5 14.5h13L15 12V8A5 5 0 0 0 5 8v4zM8.5 17.5h3',
  events: 'M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14M10 6.5V10l2.5 2',
  theme: 'M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14v14M10 7l4.5-2M10 11l6.5-3M10 15l6.8-3.5',
  check: 'M4 10.5l4 4 8-9',
};

export const Icon = ({ name }) =>
  html`<svg class="icon" viewBox="0 0 20 20" aria-hidden="true"><path d=${paths[name]} /></svg>`;
