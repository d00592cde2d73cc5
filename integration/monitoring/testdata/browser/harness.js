// Starts `meshswarm dashboard` and Chromium, and checks what holds for every view.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

// How long anything may take before it is a failure.
export const patience = 120_000;

// Playwright adds --no-sandbox unless it is told otherwise. Chromium needs it only as root.
export const startBrowser = (executablePath) => chromium.launch({
  executablePath,
  chromiumSandbox: process.getuid() !== 0,
  args: ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking',
    '--disable-component-update', '--disable-sync'],
});

export function startDashboard(program, host) {
  const child = spawn(program, ['--host', host, 'dashboard', '--no-browser'], { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const ended = new Promise((done) => child.on('exit', (code, signal) => done(code ?? signal)));
  process.on('exit', () => child.kill());
  return {
    link: async () => (await lines.next()).value ?? assert.fail('the command has ended without a link'),
    pressEnter: () => child.stdin.write('\n'),
    stop() {
      child.kill('SIGINT');
      return ended;
    },
  };
}

// Opens a link. page.complaints has the errors on its console, its dialogs, and its requests to other origins.
export async function open(browser, link) {
  const page = await browser.newPage({ viewport: { width: 1360, height: 900 } });
  page.setDefaultTimeout(patience);
  page.complaints = [];
  page.on('console', (m) => m.type() === 'error' && page.complaints.push(`${m.text()} (${m.location().url})`));
  page.on('pageerror', (error) => page.complaints.push(error.stack));
  page.on('dialog', (dialog) => page.complaints.push(`dialog: ${dialog.message()}`));
  page.on('request', (r) => new URL(r.url()).host !== new URL(link).host &&
    page.complaints.push(`request: ${r.url()}`));
  await page.goto(link);
  return page;
}

// Checks the present view: nothing on the console, no element made of a user's text, no page wider than the window,
// no cell that cuts its content off, and no finding of axe.
// The page changes while axe reads it, so only findings that stay count.
export async function inspect(page, name) {
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source);
  const look = () => page.evaluate(async () => [
    ...[...document.querySelectorAll('#hostile')].map((e) => `markup from a user: ${e.outerHTML}`),
    ...(document.documentElement.scrollWidth > innerWidth ? ['the page scrolls sideways'] : []),
    ...[...document.querySelectorAll('td > div')]
      .filter((cell) => cell.scrollWidth > cell.clientWidth + 1 || !cell.checkVisibility())
      .map((cell) => `cut off: ${cell.textContent}`),
    ...(await window.axe.run({ preload: false, resultTypes: ['violations'] })).violations
      .flatMap((v) => v.nodes.slice(0, 3).map((n) => `${v.id}: ${n.html}\n${n.failureSummary}`)),
  ]);
  let found = await look();
  for (let again = 0; again < 2 && found.length; again++) found = await look();
  assert.deepEqual([...page.complaints, ...found], [], name);
}
