// Deploys a Compose file, after its plan has been shown.
import { html, useEffect, useRef, useState } from '../ui.js';
import { t } from '../texts.js';
import { go, useParameter } from '../route.js';
import { act, begin, pause, storage } from '../session.js';
import * as swarm from '../model.js';
import { Card, Checkbox, Empty, Page } from '../parts/basics.js';
import { planLines } from '../parts/confirm.js';

const maxFile = 4 << 20;
const blank = { name: '', file: '', variables: '', prune: false };
// What has been typed and not deployed, by the stack whose form it is; that of a new stack is under "". It crosses a
// reload without the variables, which may be secrets.
const drafts = new Map(storage((s) => JSON.parse(s.getItem('drafts'))));
storage((s) => s.removeItem('drafts'));
addEventListener('pagehide', () => {
  const kept = [...drafts].filter(([, form]) => form.file).map(([stack, form]) => [stack, { ...form, variables: '' }]);
  if (kept.length) storage((s) => s.setItem('drafts', JSON.stringify(kept)));
});
// What this page has last deployed, by stack.
const deployed = new Map();

export function Deploy({ id: origin = '' }) {
  // A stack's form that gets another name is a copy with its own address, so "Deploy again" never opens it.
  const [copy, setCopy] = useParameter('copy');
  const draftOf = (isCopy) => (isCopy ? `copy of ${origin}` : origin);
  const [form, setForm] = useState(drafts.get(draftOf(copy)) ?? { ...blank, ...deployed.get(origin), name: origin });
  // planned is the form that the printed plan belongs to. Any change of the form asks for a new plan.
  const [{ busy, printed, error, planned, stack: plannedStack, seen: plannedFor }, setResult] = useState({});
  const result = useRef();
  useEffect(() => void ((planned || error) && result.current.focus()), [planned, error]);
  if (!swarm.may('stack.deploy')) return html`<${Page} title=${t.frame.nowhere} />`;

  // Returns what the command has printed, and the name and state of the stack, or nothing if it has failed.
  async function run(Do, Title, Seen) {
    let text = '';
    let stack;
    let seen;
    const action = {
      Do, Title, Target: form.name.trim(), Content: form.file, Prune: form.prune, Variables: form.variables, Seen,
    };
    setResult({ busy: true });
    try {
      const show = (all) => setResult({ busy: true, printed: (text = all) });
      const heard = (message) => {
        stack ??= message.Stack;
        seen ??= message.Seen;
      };
      await (Title ? begin : act)(action, { printed: show, heard, shown: () => result.current });
      return { text, stack, seen };
    } catch (e) {
      setResult({ printed: text, error: e.message });
      return undefined;
    }
  }

  async function plan(event) {
    event.preventDefault();
    const done = await run('stack.plan');
    if (done) setResult({ printed: done.text, planned: form, stack: done.stack, seen: done.seen });
  }

  async function deploy() {
    const stack = plannedStack;
    if (!(await run('stack.deploy', t.deploy.title(stack), plannedFor))) return;
    drafts.delete(draftOf(copy));
    deployed.set(stack, form);

    const exists = () => swarm.stacks().some((one) => one.Name === stack);
    for (let i = 0; i < 100 && !exists(); i++) await pause(100);
    if (result.current && exists()) go('stacks', stack);
    else setResult({});
  }

  function change(values) {
    const isCopy = 'name' in values ? origin !== '' && values.name.trim() !== origin : Boolean(copy);
    if (isCopy !== Boolean(copy)) {
      drafts.delete(draftOf(copy));
      setCopy(isCopy ? '1' : '');
    }

    const key = draftOf(isCopy);
    setForm((now) => drafts.set(key, { ...now, ...values }).get(key));
  }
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
