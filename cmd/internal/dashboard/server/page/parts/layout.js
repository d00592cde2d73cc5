// Arranges a directed graph in columns, clients to the left of their servers. The result depends only on the order of
// the edges, so the picture holds still while the rates change.

// Each edge has From and To, which differ. The result has the number of columns and rows, the place {column, row} of
// each vertex, and for each edge its places from left to right. One that closes a cycle is turned.
export function arrange(edges) {
  const turned = cycleEdges(edges);
  const links = edges.map((edge) => (turned.has(edge) ? [edge.To, edge.From] : [edge.From, edge.To]));
  const places = new Map(links.flat().map((id) => [id, { column: 0, left: [] }]));
  for (let moved = true; moved;) {
    moved = false;
    for (const [from, to] of links.map((ids) => ids.map((id) => places.get(id)))) {
      if (to.column > from.column) continue;
      to.column = from.column + 1;
      moved = true;
    }
  }
  const columns = [];
  const put = (place) => (columns[place.column] ??= []).push(place);
  places.forEach(put);
  // An edge has a place of its own in each column that it crosses, so that it passes behind no box.
  const paths = links.map(([from, to], i) => {
    const path = [places.get(from)];
    while (path.at(-1).column + 1 < places.get(to).column) {
      path.push({ column: path.at(-1).column + 1, left: [path.at(-1)] });
      put(path.at(-1));
    }
    places.get(to).left.push(path.at(-1));
    return { edge: edges[i], turned: turned.has(edges[i]), places: [...path, places.get(to)] };
  });
  const rows = Math.max(...columns.map((column) => column.length));
  const pull = (place) => place.left.reduce((total, p) => total + p.row, 0) / (place.left.length || 1);
  for (const column of columns) {
    column.sort((a, b) => pull(a) - pull(b));
    column.forEach((place, i) => (place.row = i + (rows - column.length) / 2));
  }
  return { columns: columns.length, rows, places, paths };
}

function cycleEdges(edges) {
  const found = new Set();
  const state = new Map();
  const visit = (id) => {
    if (state.has(id)) return;
    state.set(id, 'open');
    for (const edge of edges.filter((e) => e.From === id)) {
      state.get(edge.To) === 'open' ? found.add(edge) : visit(edge.To);
    }
    state.set(id, 'done');
  };
  edges.forEach((edge) => visit(edge.From));
  return found;
}
