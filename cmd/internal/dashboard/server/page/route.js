// Addresses within the page: #/services/ID/logs?filter=error.
import { useState } from './ui.js';

export const to = (...parts) => `#/${parts.map(encodeURIComponent).join('/')}`;

const path = () => location.hash.split('?')[0];
const parameters = () => new URLSearchParams(location.hash.slice(path().length));

export function route() {
  try {
    return path().startsWith('#/') ? path().slice(2).split('/').map(decodeURIComponent) : [''];
  } catch {
    return [''];
  }
}

export function go(...parts) {
  location.hash = to(...parts);
}

// Like useState, for a text that the address keeps, so that a reload and Back restore it.
/** @type {(name: string, otherwise?: string) => [string, (value: string) => void]} */
export function useParameter(name, otherwise = '') {
  const [, redraw] = useState();
  function set(value) {
    const all = parameters();
    value === otherwise ? all.delete(name) : all.set(name, value);
    history.replaceState(null, '', `${path() || '#/'}${all.size ? `?${all}` : ''}`);
    redraw({});
  }
  return [parameters().get(name) ?? otherwise, set];
}
