// Checks what the page's views rely on in ui.js and template.js, as a step of dashboard.js.
import assert from 'node:assert/strict';

/** @param {import('playwright-core').Page} page */
export async function checkRenderer(page) {
  const seen = await page.evaluate(async (path) => {
    /** @type {typeof import('../../../../cmd/internal/dashboard/server/page/ui.js')} */
    const { html, render, useEffect, useErrorBoundary, useRef, useState } = await import(path);
    const host = document.body.appendChild(document.createElement('div'));
    /** @type {Record<string, unknown>} */
    const seen = {};
    /** @param {unknown} description */
    const markup = (description) => {
      render(description, host);
      return host.innerHTML;
    };

    seen.text = markup(html`
      <p title="a ${'" b="'}" ...${{ id: 0 }} onclick=${null}>${'<b>&'} ${0}${false}${[null, [1, 2]]}
        ${{ type: 'img', props: {} }}</p>`);
    seen.attributes = markup(html`<p hidden aria-busy=${false} spellcheck=${false} style=${{ '--a': 1, top: 0 }} />`);
    seen.removed = markup(html`<p hidden=${false} aria-busy=${undefined} style=${{ top: 0 }} />`);
    markup(html`<svg viewBox="0 0 1 1"><${() => html`<path />`} /></svg>`);
    seen.svg = [host.querySelector('path') instanceof SVGPathElement, host.querySelector('svg')?.viewBox.baseVal.width];

    /** @type {string[]} */
    const effects = [];
    /** @param {{name: string}} props */
    function Field({ name }) {
      const [value, setValue] = useState(name);
      const ref = useRef(/** @type {HTMLInputElement | undefined} */ (undefined));
      useEffect(() => {
        effects.push(`+${ref.current?.value}`);
        return () => effects.push(`-${name}`);
      }, []);
      return html`<input id=${name} ref=${ref} value=${value} onInput=${() => setValue(ref.current?.value ?? '')} />`;
    }
    /** @param {string} names */
    const fields = (names) => {
      render([...names].map((name) => html`<${Field} key=${name} name=${name} />`), host);
      return [...host.querySelectorAll('input')].map((input) => input.value).join();
    };
    fields('abc');
    const c = /** @type {HTMLInputElement} */ (host.querySelector('#c'));
    c.focus();
    c.setSelectionRange(0, 0);
    document.execCommand('insertText', false, 'x');
    await Promise.resolve();
    seen.orders = ['cab', 'bdac', 'dcb'].map(fields);
    seen.focus = [document.activeElement === c, c.selectionStart];
    c.value = 'not the state';
    seen.controlled = fields('c');
    seen.effects = effects.join('');

    // The boundary reports the error, which here is none of the page's.
    addEventListener('error', (event) => event.preventDefault(), { once: true });
    const Broken = () => JSON.parse('{');
    const Boundary = () => (useErrorBoundary() ? 'caught' : html`<b><${Broken} /></b>`);
    seen.boundary = markup(html`<${Boundary} /><i>beside</i>`);
    host.remove();
    return seen;
  }, '/ui.js');
  assert.deepEqual(seen, {
    text: '<p title="a &quot; b=&quot;" id="0">&lt;b&gt;&amp; 012[object Object]</p>',
    attributes: '<p hidden="" aria-busy="false" spellcheck="false" style="--a: 1; top: 0px;"></p>',
    removed: '<p style="top: 0px;"></p>',
    svg: [true, 1],
    orders: ['xc,a,b', 'b,d,a,xc', 'd,xc,b'],
    focus: [true, 1],
    controlled: 'xc',
    effects: '+a+b+c+d-a-d-b',
    boundary: 'caught<i>beside</i>',
  });
}
