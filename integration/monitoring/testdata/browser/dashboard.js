// The steps of TestDashboard. The argument is JSON with the paths of chromium, program, lab, admin, viewer, deployer,
// store and key, and with entry, the address of a node's HTTP port.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { useAsDeployer } from './deployer.js';
import { inspect, open, startBrowser, startDashboard } from './harness.js';
import { checkAddresses, checkOutcomes, checkSafety, checkWidths, followThroughFaults } from './truth.js';
import { checkRenderer } from './renderer.js';
import { useSearch } from './search.js';
import { expendable, useTerminal } from './terminal.js';

const setup = JSON.parse(process.argv[2]);
const run = async (...args) => (await promisify(execFile)(setup.program, ['--host', setup.admin, ...args])).stdout;
const hostile = '<img id=hostile src=x onerror=alert(1)>';
const image = 'meshswarm-example/tools:1';
const volume = `dashboard-${process.pid}`;
const compose = `
services:
  web:
    image: ${image}
    init: true
    command: [sh, -c, 'echo "$$GREETING"; echo other $$(busybox seq 200); exec busybox httpd -f -p 8080 -h /www']
    ports: ['18480:8080']
    environment: {GREETING: "\${GREETING}"}
    secrets: [key]
    deploy:
      labels: {note: "${hostile}"}
      update_config: {delay: 1h}
  client:
    image: ${image}
    init: true
    command: [sh, -c, 'while :; do busybox nc web 81; busybox sleep 0.5; done']
  broken:
    image: ${image}
    command: [sh, -c, 'echo no database >&2; exit 3']
    deploy: {restart_policy: {delay: 1h}}
    x-web: broken.test:80,http
secrets:
  key: {environment: KEY}
`;

const browser = await startBrowser(setup.chromium);
const dashboard = startDashboard(setup.program, setup.admin);
const link = await dashboard.link();
let page = await open(browser, link);

const main = () => page.getByRole('main');
const see = (text, within = main()) => within.getByText(text).first().waitFor();
const follow = (name) => main().getByRole('link', { name, exact: true }).first().click();
const press = (name, within = main()) => within.getByRole('button', { name, exact: true }).click();
const dialog = () => page.getByRole('dialog');
const phone = { width: 375, height: 740 };

async function visit(section, name) {
  await page.getByRole('navigation', { name: 'Sections' }).getByRole('link', { name: section }).click();
  await page.getByRole('heading', { level: 1, name: section }).waitFor();
  if (!name) return;
  await follow(name);
  await page.getByRole('heading', { level: 1, name }).waitFor();
}

// Confirms the open dialog, once it says what is expected.
async function confirm(button, says) {
  await see(says, dialog());
  await press(button, dialog());
  await dialog().waitFor({ state: 'detached' });
}

async function scale(replicas, says) {
  await press('Scale');
  await dialog().getByLabel('Replicas').fill(String(replicas));
  await confirm('Scale', says);
}

const steps = {
  async 'the link is spent, and nothing is stored'() {
    await see('No problems found');
    assert.doesNotMatch(page.url(), /token/);
    assert.deepEqual(await page.context().storageState(), { cookies: [], origins: [] });
    assert.equal(await page.evaluate(() => sessionStorage.length), 0);
    const second = await open(browser, link);
    await see('This page needs a new link', second);
    await second.close();
  },

  async 'plan a deploy, and watch it'() {
    await follow('Deploy a stack');
    await page.getByLabel('Name of the stack').fill('shop');
    await page.getByLabel('Compose file').fill(compose.replace('environment: KEY', 'file: /dev/null'));
    await press('Show the plan');
    await see('local files cannot be read');
    await page.getByLabel('Compose file').fill(compose);
    await page.getByLabel('Variables').fill(`# as in .env\nexport GREETING="hello ${hostile}"\nKEY = first`);
    await press('Show the plan');
    await see(/create +service +shop_web/);
    assert.equal(await run('service', 'ls', '--quiet'), '');
    await inspect(page, 'plan');
    await press('Deploy this plan');
    await see('1/1', page.getByRole('row', { name: /shop_web/ }));
  },

  async 'see a failing service, its reason and its log'() {
    await visit('Overview');
    await see(/shop_broken .*non-zero exit \(3\)/);
    await follow('shop_broken');
    await see('restart policy');
    await inspect(page, 'failing service');
    await follow('Logs');
    await see('no database');
  },

  async 'search the kept logs and the failed requests'() {
    await visit('Stacks', 'shop');
    await useSearch(page, setup.entry, (name) => inspect(page, name));
  },

  async 'scale, and search the log of all tasks'() {
    await visit('Services', 'shop_web');
    await see('Virtual IPs');
    assert.equal(await main().getByText('note=').count(), 0);
    assert.match(await main().getByRole('link', { name: '18480→8080/tcp' }).getAttribute('href'),
      /^http:\/\/127\.[\d.]+:18480\/$/);
    await press('Scale');
    await inspect(page, 'dialog');
    await page.keyboard.press('Escape');
    await dialog().waitFor({ state: 'detached' });
    await follow('Logs');
    const lines = page.getByRole('group', { name: 'Log lines' });
    await see(`hello ${hostile}`, lines);
    await scale(2, '1 more task will start');
    await see(/^2\/2 (healthy|warning)/); // shop_client knocks at a port where it does not listen
    await see('shop_web.2', lines);
    await see('other', lines);
    await see(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d/, lines);
    assert.ok(await lines.evaluate((log) => log.scrollWidth <= log.clientWidth), 'a long line is not wrapped');
    const [saved] = await Promise.all([page.waitForEvent('download'), press('Save')]);
    assert.equal(saved.suggestedFilename(), 'shop_web.log');
    assert.match(await readFile(await saved.path(), 'utf8'), /^\d{4}-\S+Z shop_web\.\d@node\d \| other 1 2 .* 200$/m);
    await page.getByLabel('Search the log').fill('ONERROR=alert(');
    await see('onerror=alert(', lines.locator('mark'));
    assert.equal(await lines.getByText('other').count(), 0);
    await inspect(page, 'log');
  },

  async 'open a terminal'() {
    await follow('Terminal');
    await press('Open terminal');
    await see('# ', page.locator('.screen'));
    await page.keyboard.type(expendable + 'printf "\\033[38;2;250;200;90m$((6 * 7)) $GREETING\\n"\n');
    await see(`42 hello ${hostile}`);
    await inspect(page, 'terminal');
    await page.keyboard.type(expendable + 'exit\n');
    await see('has ended');
  },

  async 'watch an update task by task'() {
    await follow('Overview');
    await press('Restart');
    await confirm('Restart', '1 at a time');
    await see('1 of 2 tasks replaced');
    await see('old, running');
    await see('new, running');
  },

  async 'see who talks to whom, and the past'() {
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.getByRole('img', { name: /^Memory: .* now/ }).waitFor();
    await inspect(page, 'service, dark');
    await visit('Overview');
    await see('refused', page.getByRole('group', { name: 'Traffic diagram' }));
    await see(/shop_web refuses connections from shop_client/);
    await inspect(page, 'overview, dark');
  },

  async 'the size of a set of volumes'() {
    const lookup = '**/api/lookup/volumes*';
    const set = { Volumes: ['files', 'pgdata'], Holder: 'a', Status: { Size: 4 << 20 } };
    const json = { Value: { Volumes: set.Volumes.map((Name) => ({ Name, NodeID: 'a', Set: set })) } };
    await page.route(lookup, (route) => route.fulfill({ json }));
    await visit('Volumes');
    await see(/MiB with pgdata$/);
    await see(/MiB with files$/);
    await page.unroute(lookup);
    await visit('Overview');
  },

  async 'run a scheduled job'() {
    const create = (name, ...flags) => run('service', 'create', '--detach', '--name', name, '--no-resolve-image',
      '--mode', 'replicated-job', '--schedule', '0 3 29 2 *', ...flags, image, 'busybox', 'sleep', '1');
    await create('dump');
    await create('strict', '--label', 'meshswarm.schedule.manual=false');
    await visit('Services', 'strict');
    await see('0 3 29 2 *');
    assert.equal(await main().getByRole('button', { name: 'Run now' }).count(), 0);
    await visit('Services', 'dump');
    await press('Run now');
    await confirm('Run now', 'runs once');
    await see(/^completed (just now|\d+ s ago)$/, page.locator('.title'));
    await see(/^[\d.]+ s$/, page.getByRole('table', { name: 'Runs' }));
    await inspect(page, 'job');
    await run('service', 'rm', 'dump', 'strict');
    await visit('Overview');
  },

  async 'a service that has done its work, by its name in the address'() {
    await run('service', 'create', '--detach', '--name', 'migrate', '--no-resolve-image', '--restart-condition',
      'on-failure', image, 'busybox', 'true');
    await page.evaluate(() => (location.hash = '#/services/migrate'));
    await see(/^1 completed$/, page.locator('.title'));
    await run('service', 'rm', 'migrate');
    await visit('Overview');
  },

  async 'the history of a stack'() {
    await visit('Stacks', 'shop');
    await see(/succeeded|failed|in progress/, page.getByRole('row', { name: /^1 / }));
    const lookup = '**/api/lookup/deploys*';
    // Only deploy 1 has a button: 3 is the newest, and 2 has failed.
    const Value = [['3', 'succeeded'], ['2', 'failed'], ['1', 'succeeded']]
      .map(([Number, Outcome]) => ({ Number, Time: '', User: 'ada', Outcome, Images: hostile }));
    await page.route(lookup, (route) => route.fulfill({ json: { Value } }));
    await visit('Overview');
    await visit('Stacks', 'shop');
    await press('Roll back');
    await see('Rollback of stack shop to deploy 1', dialog());
    await inspect(page, 'plan of a rollback');
    await page.keyboard.press('Escape');
    await page.unroute(lookup);
    await visit('Overview');
  },

  async 'the webhooks'() {
    await visit('Webhooks');
    await see('No webhooks yet');
    await visit('Overview');
    const lookup = '**/api/lookup/webhooks*';
    const Created = new Date().toISOString();
    await page.route(lookup, (route) => route.fulfill({ json: { Value: [
      { Name: 'ops', Type: 'slack', Grace: 3e9, Created, Problems: 2 },
      { Name: 'alive', Type: 'json', Ping: 60e9, Created, Failure: 'it answers 404 Not Found' },
    ] } }));
    await visit('Webhooks');
    for (const text of [/^problems after 3 s$/, 'ok, 2 reported', /^a ping every 1 min$/, 'failing: it answers 404']) {
      await see(text);
    }
    await inspect(page, 'webhooks');
    await page.unroute(lookup);
    await visit('Overview');
  },

  async 'the other views, on a phone'() {
    const size = page.viewportSize();
    await page.setViewportSize(phone);
    await inspect(page, 'overview, phone');
    await page.emulateMedia({ colorScheme: 'light' });
    for (const [section, text] of Object.entries({
      Networks: 'shop_default', Secrets: 'shop_key', Volumes: /^([\d,]+ of |None)/, Events: 'replicas 1 → 2',
    })) {
      await visit(section);
      await see(text);
      await inspect(page, `${section}, phone`);
    }
    await run('volume', 'create', '--node', 'node3', volume);
    await visit('Nodes', 'node3');
    await see(volume, page.getByRole('table', { name: 'Volumes' }));
    await run('volume', 'rm', '--node', 'node3', volume);
    await see(/^\d+\.\d\d of \d+ cores?$/);
    await press('Pause');
    await confirm('Pause', 'It accepts no new tasks');
    await main().getByRole('button', { name: 'Activate' }).waitFor();
    assert.equal(await page.evaluate(() => document.activeElement.tagName), 'H1');
    await inspect(page, 'node, phone');
    await page.setViewportSize(size);
  },

  'no table is cut off, at any width': () => checkWidths(page, visit),

  'actions end with their outcomes, and addresses keep filters': () => checkOutcomes(page, visit, run, image),

  'addresses keep what a view shows': () => checkAddresses(page, visit),

  'the overview says what a disaster would cost': () => checkSafety(page, visit, run, { ...setup, image }),

  async 'a viewer gets no button, log or terminal, and sees that the access has ended'() {
    const viewers = startDashboard(setup.program, setup.viewer);
    const own = page;
    page = await open(browser, await viewers.link());
    await visit('Services', 'shop_web');
    await see('vic, viewer', page);
    await see('Replicas');
    const asViewer = (...args) => promisify(execFile)(setup.program, ['--host', setup.viewer, ...args]);
    assert.match((await asViewer('service', 'inspect', '--pretty', 'shop_web')).stdout, /Secrets:\n Target:\t\S*key/);
    assert.match((await asViewer('node', 'inspect', '--pretty', 'node2')).stdout, /Hostname:\s+node2/);
    const checks = JSON.parse((await asViewer('doctor', '--format', 'json').catch((failed) => failed)).stdout);
    assert.deepEqual(checks.filter((c) => c.State === 'broken' && ['node', 'managers', 'mesh'].includes(c.Check)), []);
    assert.equal(await main().getByText(/^(Scale|Remove|Logs|Search logs|Terminal)$/).count(), 0);
    assert.equal(await page.getByRole('link', { name: 'Webhooks' }).count(), 0);
    await run('access', 'rm', 'vic');
    await see(/refuse this access.*has been removed/, page.getByRole('alert'));
    assert.deepEqual(page.complaints, []);
    await page.close();
    page = own;
    assert.equal(await viewers.stop(), 0);
  },

  async 'a deployer operates its stack, and gets no other button'() {
    if (!setup.deployer) return;
    await run('image', 'share', image);
    const deployers = startDashboard(setup.program, setup.deployer);
    const own = page;
    page = await open(browser, await deployers.link());
    await useAsDeployer(page, image, (name) => inspect(page, name));
    await page.close();
    page = own;
    assert.equal(await deployers.stop(), 0);
  },

  async 'a log goes on after faults'() {
    if (!setup.deployer) return; // CI leaves it out, too
    const lab = (...args) => promisify(execFile)(setup.program, ['lab', args[0], '--dir', setup.lab, args[1]]);
    await followThroughFaults(page, visit, run, image, lab);
  },

  async 'lose the manager, and go on at another'() {
    const state = page.getByRole('banner').getByRole('status');
    const manager = (await state.getByText('Live from').textContent()).match(/node\d/)[0];
    console.log('killing', manager); // the test tells its lab
    await promisify(execFile)(setup.program, ['lab', 'kill', '--dir', setup.lab, manager]);
    await see(new RegExp(`Live from (?!${manager})`), state);
    await see(`The connection to ${manager} was lost`);
    await main().locator('.notice > div', { hasText: 'was lost' }).getByRole('button').click();
    await visit('Events');
    await see(`${manager} stopped answering this page`);
    await visit('Services', 'shop_client');
    await press('Remove');
    await confirm('Remove', 'cannot be undone');
    await page.getByRole('heading', { level: 1, name: 'Services' }).waitFor();
    await page.getByRole('row', { name: /shop_client/ }).waitFor({ state: 'detached' });
  },

  async 'a reload keeps the session, and for another tab Enter gives a new link'() {
    await visit('Nodes');
    for (let i = 0; i < 2; i++) {
      await page.reload();
      await page.getByRole('row', { name: /node3/ }).waitFor();
      assert.equal(await page.evaluate(() => sessionStorage.length), 0);
    }
    assert.deepEqual(page.complaints, []);
    const first = page;
    page = await open(browser, page.url());
    await first.close();
    await see('This page needs a new link');
    await inspect(page, 'locked');
    dashboard.pressEnter();
    await page.goto(await dashboard.link());
    await page.getByRole('heading', { level: 1, name: 'Nodes' }).waitFor();
  },

  async 'a long log, and one node that is relayed'() {
    await run('service', 'create', '--detach', '--name', 'talker', '--init', '--no-resolve-image', image,
      'sh', '-c', 'busybox seq -w 700 | busybox sed s/^/line/; exec busybox sleep 999');
    await visit('Services', 'talker');
    await follow('Logs');
    await see('line700');
    assert.equal(await main().getByText('line001').count(), 0);
    await press('Show older lines');
    await see('line001');
    await run('service', 'rm', 'talker');

    // The cards are drawn from figures in which c has no direct way.
    const warned = await page.evaluate(async () => {
      const [{ store }, { html, render }, { Machine }] =
        await Promise.all(['/store.js', '/ui.js', '/parts/machines.js'].map((file) => import(file)));
      const ways = {
        a: { b: 'direct', c: 'relayed' }, b: { a: 'direct', c: 'relayed' }, c: { a: 'relayed', b: 'relayed' },
      };
      const nodes = Object.keys(ways).map((ID) => ({ ID, Name: ID, State: 'ready', Availability: 'active' }));
      const figures = nodes.map(({ ID }) => ({ ID, Reporting: true, Cores: 1, Ways: ways[ID] }));
      const tables = {
        nodes: new Map(nodes.map((n) => [n.ID, n])), stats: new Map([['', { Value: { Nodes: figures } }]]),
      };
      const real = { ...store };
      store.table = (name) => tables[name] ?? new Map();
      store.one = (name) => tables[name]?.get('');
      const found = nodes.filter((node) => {
        const card = document.createElement('div');
        render(html`<${Machine} node=${node} />`, card);
        return card.querySelector('.dot.warn');
      });
      Object.assign(store, real);
      return found.map((n) => n.ID);
    });
    assert.deepEqual(warned, ['c']);
  },

  async 'vi, less and top in a terminal'() {
    await run('service', 'create', '--detach', '--name', 'desk', '--init', '--no-resolve-image',
      'meshswarm-example/terminal:1', 'sleep', '999');
    await visit('Services', 'desk');
    await follow('Terminal');
    await useTerminal(page, (...command) => run('exec', 'desk', ...command));
    await run('service', 'rm', 'desk');
  },

  'the renderer keeps elements, state and the focus': () => checkRenderer(page),

  async 'ten thousand tasks, and why they wait'() {
    await run('service', 'create', '--detach', '--name', 'many', '--replicas', '10000', '--no-resolve-image',
      '--constraint', 'node.labels.gpu==yes', '--label', `com.docker.stack.namespace=${hostile}`, image);
    await visit('Stacks', hostile);
    await follow('many');
    await see('Nodes that cannot take a task');
    await see('10,000 of 10,000');
    await page.getByRole('group', { name: 'List of tasks' }).evaluate((list) => list.scrollTo(0, list.scrollHeight));
    await see('many.10000');
    assert.ok((await page.locator('tr').count()) < 100, 'the list has an element for each task');
    assert.deepEqual(page.complaints, []);
  },

  async 'the command ends'() {
    assert.equal(await dashboard.stop(), 0);
    await see('no longer answers');
  },
};

try {
  for (const [name, step] of Object.entries(steps)) {
    console.log(`${process.uptime().toFixed(1)} s: ${name}`);
    await step();
  }
} catch (error) {
  console.error(error, page.complaints, await page.locator('body').innerText().catch(() => ''));
  process.exitCode = 1;
}
await browser.close();
process.exit();
