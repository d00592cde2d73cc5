package logs

import (
	"bytes"
	"container/heap"
	"io"
	"slices"
	"time"
)

// Part is a sequence of lines that Merge begins to read only when the merged output reaches Start. So the memory of a
// search depends on how many logs were written at the same time, and not on their size.
type Part struct {
	// Start is not after the first line.
	Start time.Time
	Lines Reader
}

// Merge returns the lines of all parts, ordered by time. Of lines with the same time, those of the part with the
// earlier Start come first, and then those of the earlier argument.
func Merge(parts []Part) Reader {
	parts = slices.Clone(parts)
	slices.SortStableFunc(parts, func(a, b Part) int { return a.Start.Compare(b.Start) })
	return &merger{waiting: parts}
}

type merger struct {
	waiting []Part
	begun   int
	heads   heads
	// taken is set if the line of heads[0] has been returned.
	taken bool
}

func (m *merger) Next() (Line, error) {
	if m.taken {
		m.taken = false
		if err := m.advance(); err != nil {
			return Line{}, err
		}
	}
	for m.nextPartIsDue() {
		h := &head{lines: m.waiting[0].Lines, rank: m.begun}
		m.waiting[0] = Part{}
		m.waiting, m.begun = m.waiting[1:], m.begun+1
		var err error
		if h.line, err = h.lines.Next(); err == nil {
			heap.Push(&m.heads, h)
		} else if err != io.EOF {
			return Line{}, err
		}
	}
	if len(m.heads) == 0 {
		return Line{}, io.EOF
	}
	m.taken = true
	return m.heads[0].line, nil
}

func (m *merger) nextPartIsDue() bool {
	return len(m.waiting) > 0 && (len(m.heads) == 0 || !m.waiting[0].Start.After(m.heads[0].line.Time))
}

// advance replaces the line that was returned last with the next one of its part.
func (m *merger) advance() (err error) {
	h := m.heads[0]
	if h.line, err = h.lines.Next(); err == io.EOF {
		heap.Pop(&m.heads)
		return nil
	}
	heap.Fix(&m.heads, 0)
	return err
}

// head is the next line of a part.
type head struct {
	lines Reader
	rank  int
	line  Line
}

type heads []*head

func (h heads) Len() int      { return len(h) }
func (h heads) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *heads) Push(x any)   { *h = append(*h, x.(*head)) }

func (h heads) Less(i, j int) bool {
	if order := h[i].line.Time.Compare(h[j].line.Time); order != 0 {
		return order < 0
	}
	return h[i].rank < h[j].rank
}

func (h *heads) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return x
}

const (
	// maxHeld limits the bytes that Last holds until it knows which lines are the last.
	maxHeld = 32 << 20
	// lineCost is the memory of a held line besides its text.
	lineCost = 64
)

// Last returns the last n lines of r, or all if n is nil. Warnings and gaps do not count. If the last lines take more
// than 32 MiB, earlier ones are returned, too.
func Last(r Reader, n *int) Reader {
	if n == nil {
		return r
	}
	return &lastLines{rest: r, limit: *n, holding: true}
}

type lastLines struct {
	rest    Reader
	limit   int
	holding bool
	held    []Line
	// count and size are those of the held lines.
	count, size int
}

func (t *lastLines) Next() (Line, error) {
	for t.holding {
		l, err := t.rest.Next()
		if err == io.EOF {
			t.holding, t.rest = false, Slice()
			break
		}
		if err != nil || l.Stream == Warning {
			return l, err
		}
		t.hold(l)
	}
	if len(t.held) == 0 {
		return t.rest.Next()
	}
	return t.take(), nil
}

func (t *lastLines) hold(l Line) {
	l.Text = bytes.Clone(l.Text)
	t.held, t.size = append(t.held, l), t.size+lineCost+len(l.Text)
	if l.Stream != Gap {
		t.count++
	}
	for t.count > t.limit || t.beginsWithIdleGap() {
		t.take()
	}
	t.holding = t.size <= maxHeld
}

// beginsWithIdleGap reports whether the first held line is a gap before all of the wanted lines, and so is irrelevant.
func (t *lastLines) beginsWithIdleGap() bool {
	return t.count == t.limit && len(t.held) > 0 && t.held[0].Stream == Gap
}

func (t *lastLines) take() Line {
	l := t.held[0]
	t.held, t.size = t.held[1:], t.size-lineCost-len(l.Text)
	if l.Stream != Gap {
		t.count--
	}
	return l
}
