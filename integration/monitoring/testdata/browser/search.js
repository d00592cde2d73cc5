// The step of TestDashboard that searches the kept logs and the failed requests.
import assert from 'node:assert/strict';
import { get } from 'node:http';

/** @import { Page, Locator } from 'playwright-core' */

/**
 * Begins on the page of the stack shop, whose service broken has crashed and has a site.
 * @param {Page} page
 * @param {string} entry the address of a node's HTTP port
 * @param {(name: string) => Promise<void>} inspect
 */
export async function useSearch(page, entry, inspect) {
  const main = page.getByRole('main');
  const follow = (/** @type {string} */ name) => main.getByRole('link', { name, exact: true }).first().click();
  /**
   * Searches again until the page has a text, because nodes take a moment to write.
   * @param {string} text
   * @param {Locator} wanted
   */
  async function search(text, wanted) {
    await main.getByLabel('Exact phrase').fill(text);
    for (const deadline = Date.now() + 60_000; ; assert.ok(Date.now() < deadline, `no result for ${text}`)) {
      await main.getByRole('button', { name: 'Search', exact: true }).click();
      if (await wanted.first().waitFor({ timeout: 1000 }).then(() => true, () => false)) return;
    }
  }

  const path = '/cart/%3Cimg%20id=hostile%3E';
  const status = await new Promise((done, fail) => {
    const options = { headers: { Host: 'broken.test' }, agent: false };
    get(`http://${entry}${path}?token=secret`, options, (response) => done(response.resume().statusCode))
      .on('error', fail);
  });
  assert.equal(status, 503);

  await follow('Search logs');
  await search('NO DATA', main.locator('mark'));
  assert.match(await main.getByRole('group', { name: 'Log lines' }).innerText(),
    /^[\d: -]+ shop_broken\.1@node\d deploy 1 no database\s*$/);
  await inspect('search');
  await main.getByLabel('Until').fill('2001-01-01T00:00');
  await main.getByLabel('Since').fill('');
  await search('', main.getByText('No line matches.'));

  await follow('Failed requests');
  const row = main.getByRole('row', { name: /cart/ });
  await search('/cart', row);
  assert.match(await row.innerText(), /503\s+GET broken\.test\/cart\/%3Cimg%20id=hostile%3E\s+no-task\s+–\s+node2/);
  await inspect('failed requests');
}
