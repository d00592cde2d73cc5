// The steps of TestDashboard which check that the page hides nothing, and claims nothing that it does not know.
import assert from 'node:assert/strict';
import { inspect, patience } from './harness.js';

/** @import { Page } from 'playwright-core' */
/** @typedef {(section: string, name?: string) => Promise<void>} Visit */
/** @typedef {(...args: string[]) => Promise<string>} Run */

/**
 * Leaves a picture of the page in the directory that SCREENSHOTS names, if it is set.
 * @param {Page} page
 * @param {string} name
 */
async function photograph(page, name) {
  const directory = process.env.SCREENSHOTS;
  if (directory) await page.screenshot({ path: `${directory}/${name}.png`, fullPage: true });
}

/**
 * @param {Page} page
 * @param {Visit} visit
 */
export async function checkWidths(page, visit) {
  const before = page.viewportSize() ?? assert.fail('the page has no size');
  const views = [['Overview'], ['Stacks', 'shop'], ['Services', 'shop_broken'], ['Secrets'], ['Volumes'], ['Nodes']];
  for (const [section, name] of views) {
    await visit(section, name);
    await page.getByText('Loading…').waitFor({ state: 'detached' });
    for (const width of [360, 1024, 1280]) {
      await page.setViewportSize({ width, height: 900 });
      const cut = await page.locator('.rows').evaluateAll((all) =>
        all.filter((rows) => rows.scrollWidth > rows.clientWidth + 1).map((rows) => rows.ariaLabel));
      await photograph(page, `${section}-${width}`);
      assert.deepEqual(cut, [], `${section} at ${width} px`);
    }
  }
  await page.setViewportSize(before);
}

/**
 * @param {Page} page
 * @param {Visit} visit
 * @param {Run} run
 * @param {string} image
 */
export async function checkOutcomes(page, visit, run, image) {
  const [main, dialog] = [page.getByRole('main'), page.getByRole('dialog')];
  const press = (/** @type {string} */ name, within = main) =>
    within.getByRole('button', { name, exact: true }).click();
  await run('service', 'create', '--name', 'picky', '--no-resolve-image', '--update-order', 'stop-first',
    '--stop-grace-period', '5s', image, 'sh', '-c', 'cd /www && exec busybox sleep 999');
  await visit('Services', 'picky');

  await press('Scale');
  await page.keyboard.type('60000');
  await press('Scale', dialog);
  await dialog.getByText('must be at most 50000').waitFor();
  await press('Cancel', dialog);

  await press('Update');
  await dialog.getByLabel('Image').fill('meshswarm-example/terminal:1'); // it lacks the directory /www
  await press('Update', dialog);
  await dialog.waitFor({ state: 'detached' });
  await visit('Networks');
  await main.getByLabel('Filter networks').fill('shop default');
  await page.reload();
  const failure = main.locator('.notice > div', { hasText: 'Update picky: failed.' });
  await failure.waitFor();
  assert.equal(await main.getByLabel('Filter networks').inputValue(), 'shop default');
  await inspect(page, 'outcome');
  await press('Dismiss', failure);
  await failure.waitFor({ state: 'detached' });
  await run('service', 'rm', 'picky');

  // Its row must not vanish under the next click.
  await visit('Services');
  await main.getByRole('link', { name: 'shop_web', exact: true }).first().waitFor();
  await main.getByRole('link', { name: 'picky', exact: true }).waitFor({ state: 'detached' });
}

/**
 * Changes what some views show, and reloads each.
 * @param {Page} page
 * @param {Visit} visit
 */
export async function checkAddresses(page, visit) {
  const main = page.getByRole('main');

  await visit('Services', 'shop_web');
  await main.getByLabel('Show ended tasks').uncheck();
  await main.getByRole('button', { name: '15 min' }).click();
  await page.reload();
  await main.getByRole('button', { name: '15 min', pressed: true }).waitFor();
  assert.equal(await main.getByLabel('Show ended tasks').isChecked(), false);

  await visit('Events');
  await main.getByLabel('Filter events').fill('replicas shop_web');
  await page.reload();
  await main.getByText('replicas 1 → 2').waitFor();
  assert.equal(await main.getByText('shop_broken').count(), 0);
}

/**
 * Turns on the off-site backup and rehearses a recovery, while the overview is open.
 * @param {Page} page
 * @param {Visit} visit
 * @param {Run} run
 * @param {{image: string, store: string, key: string}} setup store and key are paths
 */
export async function checkSafety(page, visit, run, { image, store, key }) {
  const volume = `archive-${process.pid}`;
  const card = page.locator('.card', { hasText: 'If all machines were lost' });
  const see = (/** @type {string | RegExp} */ text) => card.getByText(text).waitFor();

  await run('service', 'create', '--name', 'archive', '--init', '--no-resolve-image', '--constraint',
    'node.hostname==node1', '--mount', `source=${volume},target=/data`, image,
    'sh', '-c', 'echo teapot >/data/orders; exec busybox sleep 999');
  await visit('Overview');
  await see('no off-site backup');

  await run('backup', '--outside', store, '--passphrase-file', key);
  await see('not rehearsed');
  await see(new RegExp(`^${volume}: you would lose the last \\d+m\\.$`));

  await run('backup', '--verify');
  await see('recoverable');
  await see(/^Backed up /);
  await see(/^Passed /);

  const before = page.viewportSize() ?? assert.fail('the page has no size');
  for (const width of [360, 1280]) {
    await page.setViewportSize({ width, height: 900 });
    await photograph(page, `Backup-${width}`);
    await inspect(page, `backup at ${width} px`);
  }
  await page.setViewportSize(before);

  await run('backup', '--stop');
  await see('no off-site backup');
  await run('service', 'rm', 'archive');

  // The engine outlives the lab. It refuses to remove the volume until the container is gone.
  const remove = () => run('volume', 'rm', '--force', '--node', 'node1', volume).then(() => '', String);
  const deadline = Date.now() + patience;
  for (let error = await remove(); error; error = await remove()) {
    assert.ok(Date.now() < deadline, error);
    await page.waitForTimeout(500);
  }
}

/**
 * Kills a node, and then the majority of the managers, while a log is open.
 * @param {Page} page
 * @param {Visit} visit
 * @param {Run} run
 * @param {string} image
 * @param {(command: string, node: string) => Promise<unknown>} lab
 */
export async function followThroughFaults(page, visit, run, image, lab) {
  await run('node', 'update', '--availability', 'active', 'node3');
  await run('service', 'create', '--detach', '--name', 'ticker', '--mode', 'global', '--init', '--no-resolve-image',
    image, 'sh', '-c', 'while :; do busybox date +at-%s; busybox sleep 1; done');
  await visit('Services', 'ticker');
  await page.getByRole('main').getByRole('link', { name: 'Logs', exact: true }).click();
  const log = page.getByRole('group', { name: 'Log lines' });
  const manager = (await page.getByText('Live from').innerText()).slice(-'nodeN'.length);
  const others = ['node1', 'node2', 'node3'].filter((name) => name !== manager);

  /** @param {string} node */
  async function awaitNewLine(node) {
    const now = Date.now() / 1000;
    for (const deadline = Date.now() + 120_000; ; await page.waitForTimeout(500)) {
      const lines = [...(await log.innerText()).matchAll(new RegExp(`ticker\\.${node}\\s+at-(\\d+)`, 'g'))];
      if (lines.some(([, time]) => Number(time) > now)) return;
      assert.ok(Date.now() < deadline, `the log has no new line of ${node}`);
    }
  }

  for (const lost of [others.slice(0, 1), others]) {
    await awaitNewLine(lost[0]);
    console.log('killing', ...lost); // the test tells its lab
    for (const node of lost) await lab('kill', node);
    if (lost.length > 1) await page.getByText('No leader').first().waitFor();
    for (const node of lost) await lab('start', node);
    for (const node of [...lost, manager]) await awaitNewLine(node);
  }
  await page.getByText('Live from').waitFor();
  await run('service', 'rm', 'ticker');
}
