// Buttons that change the swarm, and the dialog that first says what will happen.
import { html, useEffect, useRef, useState } from '../ui.js';
import { t } from '../texts.js';
import { act, begin, dismiss } from '../session.js';
import { store } from '../store.js';
import { live, may } from '../model.js';

const maxFile = 4 << 20;
const dangerous = (name) => name.endsWith('.remove');
const briefly = 6000;
let ask = () => {};
export let announce = () => {};

// name is the action's, and of the object that its texts describe. target is what the server gets, by default the
// object's ID. value is the first one of the action's field, or the only one if it has none.
export function Action({ name, of, target = of.ID, value, then }) {
  if (!may(name) || of.Foreign) return null;
  const texts = t.action[name];
  return html`
    <button class=${dangerous(name) ? 'danger' : ''} disabled=${!live()} title=${texts.title(of)}
      onClick=${() => ask({ name, of, target, value, then })}>${texts.button}</button>`;
}

// The frame has one of these.
export function Confirmation() {
  const [question, setQuestion] = useState();
  const [notice, setNotice] = useState();
  ask = setQuestion;
  announce = (text, detail) => setNotice({ text, detail });
  useEffect(() => {
    const timer = notice && !notice.detail && setTimeout(() => setNotice(), briefly);
    return () => clearTimeout(timer);
  }, [notice]);
  useEffect(() => {
    const leave = () => setQuestion();
    addEventListener('hashchange', leave);
    return () => removeEventListener('hashchange', leave);
  }, []);
  const close = () => setQuestion((now) => (now === question ? undefined : now));
  return html`
    ${question && html`<${Dialog} key=${question} ...${question} close=${close} />`}
    <div class="notice" role="status">
      ${notice && html`
        <div>
          <p>${notice.text}${notice.detail && html`<small>${notice.detail}</small>`}</p>
          <button onClick=${() => setNotice()}>${t.confirm.dismiss}</button>
        </div>`}
      ${[...store.table('outcomes').values()].map((o) => html`<${Outcome} key=${o.ID} ...${o} />`)}
    </div>`;
}

// A plain success goes away by itself, once a page has shown it.
function Outcome({ ID, Title, Ended, Error: error, Notes }) {
  useEffect(() => {
    const timer = Ended && !error && !Notes && setTimeout(() => dismiss(ID), briefly);
    return () => clearTimeout(timer);
  }, [Ended]);
  const detail = error ?? Notes?.join('\n');
  const ending = error ? 'failed' : 'done';
  return html`
    <div>
      <p>
        <span class=${error ? 'error' : ''}>${t.confirm[Ended ? ending : 'running'](Title)}</span>
        ${detail && html`<small>${t.deploy.places(detail)}</small>`}
      </p>
      <button onClick=${() => dismiss(ID)}>${Ended ? t.confirm.dismiss : t.confirm.hide}</button>
    </div>`;
}

function Dialog({ name, of, target, value: first = '', then, close }) {
  const texts = t.action[name];
  const dialog = useRef();
  const [value, setValue] = useState(String(first));
  const [file, setFile] = useState();
  const [{ busy, error }, setState] = useState({});
  useEffect(() => {
    dialog.current.showModal();
    dialog.current.querySelector('input:not([type=file])')?.select();
  }, []);
  // An action with a plan can be confirmed only when that has been shown.
  const [plan, setPlan] = useState();
  const seen = useRef();
  useEffect(() => {
    if (!texts.plan) return;
    const heard = (message) => (seen.current ??= message.Seen);
    act({ Do: texts.plan, Target: target, Value: value }, { heard })
      .then(setPlan, (e) => setState({ error: e.message }));
  }, []);
  const rotates = name.endsWith('.rotate');

  async function submit(event) {
    event.preventDefault();
    if (file?.size > maxFile) return setState({ error: t.confirm.tooLarge });
    setState({ busy: true });
    const given = rotates ? { Content: file ?? value } : { Value: value.trim(), Seen: seen.current };
    try {
      await begin({ Do: name, Title: texts.title(of), Target: target, ...given }, { shown: () => dialog.current });
      if (dialog.current) {
        dialog.current.close();
        // The focus returns to the button, which most changes of nodes and lists take away.
        if (!name.startsWith('service.')) document.querySelector('h1')?.focus({ preventScroll: true });
      }
      then?.();
    } catch (e) {
      if (dialog.current) setState({ error: e.message });
      else announce(texts.title(of), e.message);
    }
  }

  const field = {
    value, required: !file, spellcheck: false, autocomplete: 'off', onInput: (e) => setValue(e.target.value),
  };
  const number = name === 'service.scale' && { type: 'number', min: 0, step: 1 };
  return html`
    <dialog ref=${dialog} class=${texts.plan ? 'wide' : ''} onClose=${close}
      aria-labelledby="question" aria-describedby="consequence">
      <form onSubmit=${submit}>
        <h2 id="question">${texts.title(of)}</h2>
        ${texts.field && html`
          <label class="field">
            ${texts.field}
            ${rotates
              ? html`<textarea rows="4" disabled=${Boolean(file)} ...${field} />`
              : html`<input ...${field} ...${number} />`}
          </label>`}
        ${rotates && html`
          <label class="field">
            ${t.confirm.file}<input type="file" onChange=${(e) => setFile(e.target.files[0])} />
          </label>`}
        <p id="consequence" aria-live="polite">${texts.says(of, value)}</p>
        ${texts.plan && !error && html`
          <div class="plan" aria-live="polite">${plan ? planLines(plan) : t.deploy.busy}</div>`}
        ${error && html`<p class="error" role="alert">${error}</p>`}
        <div class="buttons end">
          <button type="button" onClick=${() => dialog.current.close()}>
            ${busy ? t.confirm.close : t.confirm.cancel}
          </button>
          <button class="primary ${dangerous(name) ? 'danger' : ''}"
            disabled=${busy || !live() || (texts.plan && !plan)}>
            ${busy ? t.confirm.busy : texts.button}
          </button>
        </div>
      </form>
    </dialog>`;
}

const lineTones = new Map([
  ['create', 'good'], ['update', 'busy'], ['move', 'busy'], ['remove', 'bad'], ['note:', 'warn'], ['warning:', 'bad'],
]);

// The lines that a dry run has printed.
export const planLines = (text) => text.split('\n').map((line) => html`
  <div class=${lineTones.get(line.split(' ')[0])}>${line.replace(/(sha256:\w{12})\w{52}/g, '$1…')}</div>`);
