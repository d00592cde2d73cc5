// All services, and all tasks.
import { html } from '../ui.js';
import { t } from '../texts.js';
import * as swarm from '../model.js';
import { Card, Page } from '../parts/basics.js';
import { ServiceTable, TaskTable } from '../parts/lists.js';

export const Services = () => html`
  <${Page} title=${t.section.services}><${Card}><${ServiceTable} services=${swarm.services()} /><//><//>`;

export const Tasks = () => html`
  <${Page} title=${t.section.tasks}><${Card}><${TaskTable} tasks=${swarm.tasks()} /><//><//>`;
