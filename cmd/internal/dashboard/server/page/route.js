// Addresses within the page: #/services/ID/logs.

export const to = (...parts) => `#/${parts.map(encodeURIComponent).join('/')}`;

export function route() {
  try {
    return location.hash.startsWith('#/') ? location.hash.slice(2).split('/').map(decodeURIComponent) : [''];
  } catch {
    return [''];
  }
}

export function go(...parts) {
  location.hash = to(...parts);
}
