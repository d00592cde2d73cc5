// Deploys a Compose file, after its plan has been shown.
import { html, useEffect, useRef, useState } from '../ui.js';
import { t } from '../texts.js';
import { go, route } from '../route.js';
import { act, pause } from '../session.js';
import * as swarm from '../model.js';
import { Card, Checkbox, Empty, Page } from '../parts/basics.js';
import { announce, planLines } from '../parts/confirm.js';

const maxFile = 4 << 20;
const blank = { name: '', file: '', variables: '', prune: false };
// What was last entered for each stack, as long as the page is open; that of a new stack is under "".
const drafts = new Map();
let draftOf = '';

export function prepareDeploy(stack) {
  draftOf = stack;
}

export function Deploy() {
  const [form, setForm] = useState(drafts.get(draftOf) ?? { ...blank, name: draftOf });
  // planned is the form that the printed plan belongs to. Any change of the form asks for a new plan.
  const [{ busy, printed, error, planned }, setResult] = useState({});
  const result = useRef();
  useEffect(() => void drafts.set(draftOf, form), [form]);
  useEffect(() => void ((planned || error) && result.current.focus()), [planned, error]);
  if (!swarm.may('stack.deploy')) return html`<${Page} title=${t.frame.nowhere} />`;

  // Returns what the command has printed and the name of the stack, or nothing if it has failed.
  async function run(Do) {
    let text = '';
    let stack;
    const action = {
      Do, Target: form.name.trim(), Content: form.file, Prune: form.prune,
      Variables: form.variables.split('\n').map((line) => line.trim()).filter(Boolean),
    };
    setResult({ busy: true });
    try {
      const show = (all) => setResult({ busy: true, printed: (text = all) });
      await act(action, show, t.confirm.lost, (name) => (stack = name));
      return { text, stack };
    } catch (e) {
      setResult({ printed: text, error: e.message });
      return undefined;
    }
  }

  async function plan(event) {
    event.preventDefault();
    const done = await run('stack.plan');
    if (done) setResult({ printed: done.text, planned: form });
  }

  async function deploy() {
    const done = await run('stack.deploy');
    if (!done) return;
    const { stack } = done;
    drafts.delete('');
    drafts.set(stack, form);
    for (let i = 0; i < 20 && !swarm.stacks().some((one) => one.Name === stack); i++) await pause(100);
    announce(t.deploy.done(stack));
    if (route()[0] === 'deploy') go('stacks', stack);
  }

  const change = (values) => setForm((now) => ({ ...now, ...values }));
  const bound = (key) => ({ value: form[key], spellcheck: false, onInput: (e) => change({ [key]: e.target.value }) });
  async function choose({ target: { files: [file] } }) {
    if (file?.size > maxFile) setResult({ error: t.confirm.tooLarge });
    else if (file) change({ file: await file.text() });
  }
  const ready = planned === form;
  const nameHint = swarm.isDeployer() ? t.deploy.ownNames(swarm.rights().Scope.Stacks) : t.deploy.nameHint;
  return html`
    <${Page} title=${t.stacks.deploy}>
      <div class="halves">
        <${Card}>
          <form onSubmit=${plan}>
            <label class="field">${t.deploy.name}<input placeholder=${nameHint} ...${bound('name')} /></label>
            <label class="field">${t.deploy.file}<textarea rows="16" wrap="off" required ...${bound('file')} /></label>
            <label class="field">${t.deploy.choose}<input type="file" onChange=${choose} /></label>
            <label class="field">
              ${t.deploy.variables}<textarea rows="2" aria-describedby="sealed" ...${bound('variables')} />
            </label>
            <small id="sealed">${t.deploy.sealed}</small>
            <${Checkbox} checked=${form.prune} onChange=${(prune) => change({ prune })}>${t.deploy.prune}<//>
            <div class="buttons">
              <button class=${ready ? '' : 'primary'} disabled=${busy || !swarm.live()}>${t.deploy.show}</button>
            </div>
          </form>
        <//>
        <${Card} title=${t.deploy.plan}>
          <div class="plan" ref=${result} tabindex="-1" role="group" aria-label=${t.deploy.output}>
            ${(busy || error || ready) && printed && planLines(t.deploy.places(printed))}
            ${error && html`<p class="error">${t.deploy.places(error)}</p>`}
          </div>
          ${!error && !ready && html`<${Empty}>${busy ? t.deploy.busy : t.deploy.before}<//>`}
          ${ready && html`
            <div class="buttons">
              <button class="primary" disabled=${!swarm.live()} onClick=${deploy}>${t.deploy.confirm}</button>
            </div>`}
        <//>
      </div>
    <//>`;
}
