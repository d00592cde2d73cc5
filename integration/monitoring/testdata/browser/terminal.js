// Uses vi, less and top in the page's terminal, as steps of dashboard.js.
import assert from 'node:assert/strict';
import { inspect } from './harness.js';

// BusyBox asks for the cursor's position at each prompt. It takes the answer for row 1, column 5 (ESC [1;5R) for the
// start of a key, and drops up to ten characters that follow within 50 ms. So each command begins with ten spaces.
export const expendable = ' '.repeat(10);

/**
 * @param {import('playwright-core').Page} page shows the tab Terminal of a service with the image terminal:1
 * @param {(...command: string[]) => Promise<unknown>} inTask runs a command in its task, beside the terminal
 */
export async function useTerminal(page, inTask) {
  const { keyboard, mouse } = page;
  const view = page.getByRole('group', { name: 'Screen of the terminal' });
  const input = page.getByLabel('Keys for the terminal');
  /** @param {string | RegExp} text */
  const row = (text) => view.locator('.row').filter({ hasText: text }).last();
  /** @param {string | RegExp} text */
  const see = (text) => row(text).waitFor();
  /** @param {...string} keys */
  const press = async (...keys) => {
    for (const key of keys) await keyboard.press(key);
  };
  const clipboard = () => page.evaluate(() => navigator.clipboard.readText());
  /** @type {(text: string, key?: string) => Promise<void>} */
  const paste = async (text, key = 'Control+Shift+V') => {
    await page.evaluate((text) => navigator.clipboard.writeText(text), text);
    await press(key);
  };
  /** @param {import('playwright-core').Locator} what */
  const box = async (what) => (await what.boundingBox()) ?? assert.fail(`${what} is not shown`);
  let commands = 0;
  /** Starts a command, after which the shell has a new prompt. @param {string} command */
  const start = async (command) => {
    await keyboard.insertText(`${expendable}PS1='${++commands}> '; ${command}`);
    await press('Enter');
  };
  const prompt = () => see(new RegExp(`^${commands}> ?$`));
  /** @param {string} command */
  const run = (command) => start(command).then(prompt);
  /** Waits until the task's terminal has the size that the page has room for. */
  const sized = async () => {
    const { rows, columns } = await view.evaluate((view) => {
      const cell = /** @type {Element} */ (view.querySelector('.cell')).getBoundingClientRect();
      return { rows: view.clientHeight / cell.height, columns: Math.floor(view.clientWidth / (cell.width / 100)) };
    });
    await run(`until [ "$(busybox stty size)" = "${rows} ${columns}" ]; do sleep 0.1; done; printf '\\033[H\\033[J'`);
    return { rows, columns };
  };
  /** Waits for the text of the row at the bottom of the view. @param {RegExp} text */
  const lastRow = (text) => view.locator('.row:last-child').filter({ hasText: text }).waitFor();
  /** @param {string} name */
  const look = async (name) => process.env.SCREENSHOTS &&
    page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });

  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await page.getByLabel('For a screen reader').check();
  await page.getByRole('button', { name: 'Open terminal' }).click();
  await see('# ');
  const large = await sized();

  // Colours, wide characters, an input method, and what a screen reader is told.
  await run(`printf '\\033[38;2;250;200;90m%s\\033[m\\n' $((6 * 7))`);
  assert.equal(await row(/^42$/).locator('span').evaluate((e) => getComputedStyle(e).color), 'rgb(250, 200, 90)');
  await page.getByRole('log').getByText('42', { exact: true }).waitFor({ state: 'attached' });
  await start(`echo word?; read -r word; printf '%s\\033[1m|\\033[m\\n' "$word" 123456`);
  await see(/^word\?$/);
  const devtools = await page.context().newCDPSession(page);
  await devtools.send('Input.imeSetComposition', { text: 'にほんご', selectionStart: 4, selectionEnd: 4 });
  assert.equal(await input.inputValue(), 'にほんご');
  await look('composing');
  await devtools.send('Input.insertText', { text: '日本語' });
  await press('Enter');
  await prompt();
  const [wide, narrow] = [await box(row(/^日本語\|$/).locator('.bold')), await box(row(/^123456\|$/).locator('.bold'))];
  assert.ok(Math.abs(wide.x - narrow.x) < 1, 'three wide characters do not take six cells');
  await inspect(page, 'terminal for a screen reader');

  // Keys and the mouse, as a program gets them.
  /** @type {(modes: string, act: () => Promise<void>, expected: string) => Promise<void>} */
  const gets = async (modes, act, expected) => {
    await start(`busybox stty raw -echo; printf '\\033[?${modes}hready${commands + 1}\\r\\n'; ` +
      `busybox dd bs=1 count=${expected.length} 2>/dev/null | busybox xxd -p -c 99; ` +
      `printf '\\033[?${modes}l\\r'; busybox stty sane`);
    await see(new RegExp(`^ready${commands}$`));
    await act();
    await see(new RegExp(`^${Buffer.from(expected).toString('hex')} *$`));
    await prompt();
  };
  await gets('2004', () => press('ArrowUp', 'F1', 'F5', 'Control+ArrowLeft', 'Shift+Tab', 'Alt+b', 'Control+c',
    'Delete', 'Backspace', 'Control+Space'), '\x1b[A\x1bOP\x1b[15~\x1b[1;5D\x1b[Z\x1bb\x03\x1b[3~\x7f\0');
  await gets('1', () => press('ArrowUp', 'Home'), '\x1bOA\x1bOH');
  await gets('2004', () => paste('a\n\x1b[201~b', 'Shift+Insert'), '\x1b[200~a\r[201~b\x1b[201~');
  const corner = await box(view);
  await gets('1000;1006', () => mouse.click(corner.x + 12, corner.y + 40), '\x1b[<0;2;3M\x1b[<0;2;3m');

  // The scrollback has its last 5,000 rows. It stays where the user reads, until a key is pressed.
  await run('busybox seq 6000');
  assert.equal(await view.locator('.row').count(), 5000 + large.rows);
  await start('until [ -e /tmp/go ]; do sleep 0.1; done; busybox seq 7001 7010; cat');
  await lastRow(/^$/);
  await press('Shift+PageUp');
  const read = await box(row(/^5960$/));
  assert.ok(read.y > corner.y, 'Shift+PageUp has not scrolled');
  await inTask('busybox', 'touch', '/tmp/go');
  await see(/^7010$/);
  assert.equal((await box(row(/^5960$/))).y, read.y);
  await press('Control+c');
  assert.equal(await view.evaluate((view) => view.scrollTop), 0);
  await prompt();

  // A selection is copied with its wrapped line in one piece, and then Ctrl-C interrupts again.
  const long = `first${'x'.repeat(large.columns)}`;
  await run(`printf 'first%0${large.columns}d\\n  second\\nthird\\n' 0 | busybox tr 0 x`);
  const [from, to] = [await box(row(/^firstx/)), await box(row(/^ +second$/))];
  await mouse.move(from.x + 1, from.y + 8);
  await mouse.down();
  await mouse.move(to.x + 300, to.y + 8, { steps: 3 });
  await mouse.up();
  await look('selection');
  await press('Control+c');
  assert.equal(await clipboard(), `${long}\n  second`);
  await gets('1', () => press('Control+c'), '\x03');

  // vi indents what is typed, but not what is pasted. It leaves the shell's screen as it was.
  await start(`vim.tiny -u NONE -N -n -c 'set autoindent ruler showmode' /tmp/note`);
  await lastRow(/\/tmp\/note/);
  await keyboard.type('i');
  await lastRow(/INSERT/);
  await paste('  één\n  two 日本\n');
  await see(/^ {2}two 日本$/);
  await press('ArrowUp', 'End');
  await keyboard.type('!');
  await see(/^ {2}two 日本!$/);
  await look('vi');
  await page.setViewportSize({ width: 900, height: 700 });
  await page.waitForFunction((rows) => document.querySelectorAll('.row').length < 5000 + rows, large.rows);
  await lastRow(/INSERT.*All/);
  await press('Escape');
  await lastRow(/^(?!.*INSERT)/);
  await keyboard.type(':wq\n');
  await prompt();
  await see(/^third$/);
  assert.equal(await view.getByText('two').count(), 0);
  const small = await sized();
  assert.ok(small.rows < large.rows && small.columns < large.columns);
  await run('busybox tr " \\n" "_/" </tmp/note; echo');
  await see('__één/__two_日本!//');

  // less pages by keys and by the wheel, and searches.
  await start('busybox seq 500 | busybox sed s/^/line/ >/tmp/lines; less /tmp/lines');
  await lastRow(/^\/tmp\/lines/);
  await press('PageDown', 'ArrowDown');
  await see(new RegExp(`^line${2 * small.rows - 1}$`));
  await view.hover();
  await mouse.wheel(0, 100);
  await see(new RegExp(`^line${2 * small.rows}$`));
  await keyboard.type('/line321\n');
  await row(/^line321$/).locator('[style*=background]').waitFor();
  await look('less');
  await page.setViewportSize({ width: 1360, height: 900 });
  await see(new RegExp(`^line${321 + large.rows - 2}$`));
  await press('End');
  await lastRow(/\(END\)/);
  await press('q');
  await prompt();

  // top draws again and again, without a cursor.
  await start('top -d 0.2');
  await see(/^top - \d\d:.* load average/);
  await see(/ R .* top *$/);
  await row(/PID +USER/).locator('[style*=background]').first().waitFor();
  assert.equal(await input.getAttribute('class'), '');
  await look('top');
  await press('q');
  await prompt();
  assert.equal(await input.getAttribute('class'), 'block');

  await press('Shift+Escape');
  assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Close terminal');
  await press('Enter');
  await view.waitFor({ state: 'detached' });
}
