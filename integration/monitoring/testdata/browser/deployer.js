// The step of TestDashboard in which a deployer operates its own stack.
import assert from 'node:assert/strict';

/** @import { Page } from 'playwright-core' */

/**
 * Begins on the overview of a deployer of blog-*. The stack shop is somebody else's.
 * @param {Page} page
 * @param {string} image one that an admin has shared
 * @param {(name: string) => Promise<void>} inspect
 */
export async function useAsDeployer(page, image, inspect) {
  const main = page.getByRole('main');
  const dialog = page.getByRole('dialog');
  const see = (/** @type {string | RegExp} */ text) => main.getByText(text).first().waitFor();
  const follow = (/** @type {string} */ name) => main.getByRole('link', { name, exact: true }).first().click();
  const press = (/** @type {string} */ name, within = main) =>
    within.getByRole('button', { name, exact: true }).click();
  const buttons = async () => (await page.locator('main .buttons').first().getByRole('button').allInnerTexts()).join();
  /** @param {string} section @param {string} [name] */
  async function visit(section, name) {
    await page.getByRole('navigation', { name: 'Sections' }).getByRole('link', { name: section }).click();
    await page.getByRole('heading', { level: 1, name: section }).waitFor();
    if (!name) return;
    await follow(name);
    await page.getByRole('heading', { level: 1, name }).waitFor();
  }
  /** @param {string} name @param {string} [value] */
  async function act(name, value) {
    await press(name);
    if (value) await dialog.locator('input').fill(value);
    await press(name, dialog);
    await dialog.waitFor({ state: 'detached' });
  }
  /** @param {string} link @param {string} keys further keys of the service */
  async function plan(link, keys) {
    await follow(link);
    await page.getByLabel('Name of the stack').fill('blog-1');
    await page.getByLabel('Compose file').fill(
      `services: {web: {image: "${image}", init: true, command: [busybox, sleep, "999"], ${keys}}}`);
    await press('Show the plan');
  }
  const deployed = (/** @type {number} */ number) =>
    page.getByRole('row', { name: new RegExp(`^${number} .*(succeeded|in progress)`) }).waitFor();

  await plan('Deploy a stack', 'cap_add: [SYS_ADMIN]');
  await see('the capability SYS_ADMIN needs an admin');
  await visit('Stacks');
  await plan('Deploy a stack', 'hostname: first');
  await press('Deploy this plan');
  await deployed(1);

  // What is typed for a copy of the stack outlasts Back, and stays out of the stack's own form.
  const [name, variables] = [page.getByLabel('Name of the stack'), page.getByLabel('Variables')];
  const typed = async () => [await name.inputValue(), await variables.inputValue()];
  await follow('Deploy again');
  await variables.fill('STAGE=staging');
  await name.fill('blog-2');
  await visit('Stacks');
  await page.goBack();
  assert.deepEqual(await typed(), ['blog-2', 'STAGE=staging']);
  await visit('Stacks', 'blog-1');
  await follow('Deploy again');
  assert.deepEqual(await typed(), ['blog-1', '']);
  await visit('Stacks', 'blog-1');

  await plan('Deploy again', 'hostname: second');
  await press('Deploy this plan');
  await deployed(2);
  await act('Roll back');
  await deployed(3);
  await act('Stop');
  await see('Stopped');
  await act('Start');
  await see('1/1 healthy');

  await visit('Services', 'blog-1_web');
  await act('Scale', '2');
  await see('2/2 healthy');
  await act('Restart');
  await page.getByRole('img', { name: /^Memory: .* now/ }).waitFor();
  assert.equal(await buttons(), 'Scale,Update,Restart,Roll back,Remove');
  await inspect('service of a deployer');

  await visit('Nodes', 'node1');
  await page.getByRole('heading', { name: 'Volumes' }).waitFor();
  assert.doesNotMatch(await main.innerText(), /Drain|Pause|Demote|Over time|shop_/);
  await visit('Volumes');
  assert.doesNotMatch(await main.innerText(), /Actions/);
  assert.equal(await page.getByRole('link', { name: 'Webhooks' }).count(), 0);
  await visit('Stacks', 'blog-1');
  await act('Remove');
  await see('No stacks yet');
}
