// html`…` describes elements. It never makes markup: what is put in stays a text, a property or a child.
//
//   <p class="note ${tone}" hidden=${gone} ...${more}>text ${child}</p>   an element; it must be closed, or end in />
//   <${Card} title=${title} plain>children<//>                             a component; plain is true
//
// White space with a line break is left out beside a tag or a value. There are no entities and no comments.

/** @typedef {Record<string, any>} Props */
/** @typedef {(props: any) => unknown} Component */

// A class, so that no data from the server can pass for a tag.
export class Tag {
  /**
   * @param {string | Component} type
   * @param {Props} props with children, and optionally key and ref
   */
  constructor(type, props) {
    this.type = type;
    this.props = props;
  }
}

/**
 * A piece of a template: a text, the start of a tag, or an end. Each attribute has its text around the values.
 * @typedef {{text?: string, name?: string, attributes?: {name: string, around?: string[]}[], ends?: boolean}} Token
 */

const hole = '\0'; // stands for a value
/** @type {WeakMap<TemplateStringsArray, Token[]>} */
const scanned = new WeakMap();

/**
 * @param {string} source
 * @returns {Token[]}
 */
function scan(source) {
  return source.split(/<((?:[^>"]|"[^"]*")*)>/).flatMap(/** @returns {Token[]} */ (piece, i) => {
    if (i % 2 === 0) {
      const texts = piece.split(/(\0)/).map((text) => text.replace(/^\s*\n\s*/, '').replace(/\s*\n\s*$/, ''));
      return texts.filter(Boolean).map((text) => ({ text }));
    }
    if (piece.startsWith('/')) return [{ ends: true }];
    const [[name], ...rest] = piece.matchAll(/([^\s=/]+)(?:="([^"]*)"|=(\0))?/g);
    const attributes = rest.map((m) => ({ name: m[1], around: (m[2] ?? m[3])?.split(hole) }));
    return [{ name, attributes, ends: piece.endsWith('/') }];
  });
}

/**
 * @param {TemplateStringsArray} strings
 * @param {...any} values
 * @returns {unknown} what the template has at its top: one thing, or a list
 */
export function html(strings, ...values) {
  const tokens = scanned.get(strings) ?? scan(strings.join(hole));
  scanned.set(strings, tokens);
  let used = 0;
  const next = () => values[used++];
  /** @param {string[]} around */
  const fill = (around) =>
    (around.length === 2 && !around.join('') ? next() : around.reduce((text, after) => `${text}${next()}${after}`));
  /** @type {unknown[][]} the children so far of each open tag */
  const open = [[]];
  for (const { text, name, attributes = [], ends } of tokens) {
    const siblings = open[open.length - 1];
    if (text) siblings.push(text === hole ? next() : text);
    if (name) {
      const tag = new Tag(name === hole ? next() : name, {});
      for (const { name, around } of attributes) {
        if (name === `...${hole}`) Object.assign(tag.props, next());
        else tag.props[name] = around ? fill(around) : true;
      }
      siblings.push(tag);
      open.push((tag.props.children = []));
    }
    if (ends) open.pop();
  }
  if (open.length !== 1) throw new Error(`the tags of this template do not pair up: ${strings.join('…')}`);
  return open[0].length === 1 ? open[0][0] : open[0];
}
