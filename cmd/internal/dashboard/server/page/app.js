// Starts the page: spends the link's token, and draws again whenever the swarm, the address or the time changes.
import { html, render } from './ui.js';
import { connect, setSession, store } from './store.js';
import { resumeSession } from './session.js';
import { Frame } from './frame.js';

let scheduled = false;
function draw() {
  if (scheduled) return;
  scheduled = true;
  requestAnimationFrame(() => {
    scheduled = false;
    render(html`<${Frame} />`, document.getElementById('app'));
  });
}

// A new link can be pasted into a page whose session has ended. The page then stays where it was.
let place = '#/';
function navigated() {
  const token = location.hash.match(/^#token=(\w+)$/)?.[1];
  if (token) {
    history.replaceState(null, '', place);
    connect(token);
  }
  place = location.hash || '#/';
  draw();
  return Boolean(token);
}

store.onChange(draw);
addEventListener('hashchange', navigated);
setInterval(draw, 5000);
const resumed = resumeSession();
if (!navigated()) resumed ? connect() : setSession('locked');

addEventListener('keydown', (event) => {
  const search = document.querySelector('main input[type=search]');
  if (event.key === '/' && search && !event.target.closest('input, textarea, select, dialog')) {
    event.preventDefault();
    search.focus();
  }
});
