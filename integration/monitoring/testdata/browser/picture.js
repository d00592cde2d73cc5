// Takes the README's picture of a swarm that runs examples/voting. The arguments are the setup of dashboard.js, the
// file, and the address of a node.
import { request } from 'node:http';
import { open, startBrowser, startDashboard } from './harness.js';

const [setup, path, node] = [JSON.parse(process.argv[2]), ...process.argv.slice(3)];

/** @type {(port: number, body?: string) => void} */
const visit = (port, body) => {
  // The example's scripts end their headers' lines without a carriage return.
  const options = { host: node, port, method: body ? 'POST' : 'GET', insecureHTTPParser: true };
  request(options, (response) => response.resume()).on('error', console.error).end(body);
};
setInterval(() => {
  visit(5000, 'choice=cats');
  visit(5001);
}, 500);

const browser = await startBrowser(setup.chromium);
try {
  const page = await open(browser, await startDashboard(setup.program, setup.admin).link());
  await page.setViewportSize({ width: 1240, height: 1040 });
  // Six pairs talk, and the problems and the load of the start are over.
  await page.waitForFunction(() => document.querySelectorAll('.traffic g.busy').length === 6 &&
    document.querySelector('.fine') && !document.querySelector('.meter :is(.warn, .bad)'));
  await page.screenshot({ path });
} finally {
  await browser.close();
}
process.exit();
