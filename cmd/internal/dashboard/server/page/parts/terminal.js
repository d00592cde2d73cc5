// A command in one of a service's tasks.
import { html, useEffect, useRef, useState } from '../ui.js';
import { t } from '../texts.js';
import * as swarm from '../model.js';
import { Card, Checkbox, Empty } from './basics.js';
import { attach } from './screen.js';

export function Terminal({ service }) {
  const running = swarm.tasksOf(service.ID).filter(swarm.runs).slice(0, 500);
  const [chosen, setChosen] = useState();
  const [command, setCommand] = useState('sh');
  const [reader, setReader] = useState(false);
  const [session, setSession] = useState();
  const [end, setEnd] = useState();
  const [screen, button] = [useRef(), useRef()];
  const task = running.find((one) => one.ID === chosen) ?? running[0];
  const open = session && !end;

  const leave = () => button.current.focus();
  useEffect(() => screen.current?.scrollIntoView({ block: 'nearest' }), [session]);
  useEffect(() => session && attach(screen.current, session, { ended: setEnd, leave }), [session]);

  function submit(event) {
    event.preventDefault();
    setEnd();
    setSession(open ? undefined : { task: task.ID, command, reader });
  }

  if (!task && !session) return html`<${Card}><${Empty}>${t.terminal.none}<//><//>`;
  return html`
    <${Card}>
      <form class="tools" onSubmit=${submit}>
        <select aria-label=${t.terminal.task} disabled=${open} value=${task?.ID}
          onChange=${(e) => setChosen(e.target.value)}>
          ${running.map((one) => html`<option key=${one.ID} value=${one.ID}>${swarm.taskName(one)}</option>`)}
        </select>
        <input aria-label=${t.terminal.command} disabled=${open} required spellcheck=${false} value=${command}
          onInput=${(e) => setCommand(e.target.value)} />
        <button ref=${button} class=${open ? '' : 'primary'} disabled=${!open && !task}>
          ${open ? t.terminal.close : t.terminal.open}
        </button>
        ${!open && html`<${Checkbox} checked=${reader} onChange=${setReader}>${t.terminal.reader}<//>`}
      </form>
      ${session && html`<div class="screen"><div ref=${screen} /></div>`}
      <small role="status">${end ?? t.terminal.hint}</small>
    <//>`;
}
