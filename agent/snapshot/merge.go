package snapshot

import (
	"bufio"
	"io"
	"slices"
)

// Merge sends sink one pass with the result of several encoded passes, the first of which has all of the volumes. It
// reads them side by side, so it stores nothing, and sink gets the first entry at once.
func Merge(passes []io.Reader, volumes []Volume, sink Sink) error {
	var changes []func() (item, error)
	for _, pass := range passes {
		r := &passReader{in: recordReader{r: bufio.NewReader(pass), magic: streamMagic}}
		changes = append(changes, r.next)
	}

	t := tree{volumes: volumes}
	_, finish := mergeAll(changes, func(it item) error {
		if err := t.check(it); err != nil {
			return err
		}
		if it.entry != nil {
			return sink.Entry(it.entry)
		}
		return sink.Block(it.index, it.data)
	})

	if err := finish(); err != nil {
		return err
	}
	if err := t.end(); err != nil {
		return err
	}
	return sink.End()
}

// passReader reads an encoded pass as items. It is the Sink for its own records.
type passReader struct {
	in   recordReader
	at   cursor
	last item
}

// next returns an item, whose data is valid until the next call, or io.EOF after the last.
func (r *passReader) next() (item, error) {
	tag, body, err := r.in.next()
	if err != nil {
		return item{}, err
	}
	if tag == tagEnd {
		return item{}, io.EOF
	}

	err = decodeRecord(tag, fields{rest: body}, &r.at, r)
	return r.last, err
}

func (r *passReader) Entry(e *Entry) error {
	r.last = item{entry: e}
	return nil
}

func (r *passReader) Block(index int64, data []byte) error {
	r.last = item{index: index, data: data}
	return nil
}

func (r *passReader) Hole(index, count int64) error {
	r.last = item{index: index, holes: count}
	return nil
}

func (r *passReader) End() error { return nil }

// mergeAll applies passes, the oldest first, to the items that take gets, and emits the result. finish emits the rest.
func mergeAll(passes []func() (item, error), emit func(item) error) (take func(item) error, finish func() error) {
	// Each merger feeds that of the next pass, and is finished before it.
	mergers := make([]*merger, len(passes))
	for i, changes := range slices.Backward(passes) {
		mergers[i] = &merger{changes: changes, emit: emit}
		mergers[i].advance()
		emit = mergers[i].take
	}

	return emit, func() error {
		for _, m := range mergers {
			if err := m.finish(); err != nil {
				return err
			}
		}
		return nil
	}
}

// merger takes the items of a manifest, applies one pass to them, and emits the result.
type merger struct {
	// changes returns the next item of the pass, or io.EOF.
	changes func() (item, error)
	emit    func(item) error

	next item // the first change that has not been applied, unless done
	done bool
	err  error
	// old and now are the current file before and after the pass. old is nil if its blocks are dropped.
	old, now *Entry
	// gone is the last path whose children are dropped.
	gone string
}

func (m *merger) advance() {
	if m.err == nil {
		m.next, m.err = m.changes()
		if m.err == io.EOF {
			m.done, m.err = true, nil
		}
	}
}

// applyWhile emits changes as long as they satisfy the condition.
func (m *merger) applyWhile(condition func(item) bool) {
	for m.err == nil && !m.done && condition(m.next) {
		if m.next.holes == 0 && (m.next.entry == nil || m.next.entry.Type != Removed) {
			m.err = m.emit(m.next)
		}
		m.advance()
	}
}

func (m *merger) take(it item) error {
	if it.entry == nil {
		return m.takeBlock(it)
	}
	e := it.entry
	m.applyWhile(func(c item) bool { return c.entry == nil || ComparePaths(c.entry.Path, e.Path) < 0 })
	m.old, m.now = nil, e
	if m.err != nil || Below(e.Path, m.gone) {
		return m.err
	}
	if m.done || m.next.entry.Path != e.Path {
		m.old = e
		return m.emit(it)
	}
	m.now = m.next.entry
	m.applyWhile(func(c item) bool { return c.entry == m.now })
	if m.now.Type == e.Type {
		m.old = e
	} else {
		m.gone = e.Path
	}
	return m.err
}

func (m *merger) takeBlock(it item) error {
	if m.old == nil || it.index >= m.now.Blocks() {
		return nil
	}
	m.applyWhile(func(c item) bool { return c.entry == nil && c.index+max(c.holes, 1) <= it.index })
	switch {
	case m.err != nil, !m.done && m.next.entry == nil && m.next.index <= it.index:
		return m.err
	case m.old.BlockLen(it.index) != m.now.BlockLen(it.index):
		return damaged("block %d of %.200q has a new length, but was not sent", it.index, m.now.Path)
	}
	return m.emit(it)
}

func (m *merger) finish() error {
	m.applyWhile(func(item) bool { return true })
	return m.err
}
