package logs

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"sync"
	"time"
)

// Grep picks a query's matches, with their context, from the answer to Query.Unfiltered. The context of a match
// consists of lines of the same task, and those before it are passed on together with it. Grep is safe for concurrent
// use.
type Grep struct {
	query Query

	mu      sync.Mutex // held while passing lines on, so that a match and its context stay together
	matcher *Matcher
	tasks   map[string]*surroundings
	// size is the memory of all surroundings. Beyond maxHeld, the tasks that have been silent longest lose theirs.
	size int
}

// surroundings is the context of one task.
type surroundings struct {
	// before are the last lines that were not passed on, and after counts those that are due since the last match.
	before []Line
	after  int
	last   time.Time
	size   int
}

// NewGrep returns the Grep of a query.
func NewGrep(q Query) *Grep {
	return &Grep{query: q, matcher: NewMatcher(q), tasks: map[string]*surroundings{}}
}

// Pass takes the next line, and calls emit with the lines that are wanted now.
func (g *Grep) Pass(l Line, emit func(Line) error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if l.Stream == Warning {
		return emit(l)
	}
	task := l.Source.Task
	if l.Stream == Gap { // the lines on its two sides are not neighbors
		g.forgetLocked(task)
		return emit(l)
	}
	if g.size > maxHeld {
		g.shrinkLocked()
	}
	s := g.tasks[task]
	if s == nil {
		s = new(surroundings)
		g.tasks[task] = s
		g.resizeLocked(s, lineCost)
	}
	s.last = l.Time
	switch {
	case g.matcher.Matches(l):
		s.after = g.query.After
		for len(s.before) > 0 {
			if err := emit(g.takeLocked(s)); err != nil {
				return err
			}
		}
		return emit(l)
	case s.after > 0:
		s.after--
		return emit(l)
	case g.query.Before > 0:
		g.holdLocked(s, l)
	}
	return nil
}

func (g *Grep) holdLocked(s *surroundings, l Line) {
	if len(s.before) == g.query.Before {
		g.takeLocked(s)
	}
	l.Text = bytes.Clone(l.Text)
	s.before = append(s.before, l)
	g.resizeLocked(s, lineCost+len(l.Text))
}

func (g *Grep) takeLocked(s *surroundings) Line {
	l := s.before[0]
	s.before[0] = Line{}
	s.before = s.before[1:]
	g.resizeLocked(s, -lineCost-len(l.Text))
	return l
}

func (g *Grep) resizeLocked(s *surroundings, by int) {
	s.size += by
	g.size += by
}

func (g *Grep) forgetLocked(task string) {
	if s := g.tasks[task]; s != nil {
		g.size -= s.size
		delete(g.tasks, task)
	}
}

func (g *Grep) shrinkLocked() {
	silentLongest := func(a, b string) int { return g.tasks[a].last.Compare(g.tasks[b].last) }
	for _, task := range slices.SortedFunc(maps.Keys(g.tasks), silentLongest) {
		if g.size > maxHeld/2 {
			g.forgetLocked(task)
		}
	}
}

// Filter returns the wanted lines of r, up to its first io.EOF only those of Query.Tail. Like a Decoder, it can be read
// on after that, for the new lines.
func (g *Grep) Filter(r Reader) Reader {
	var due []Line
	queue := func(l Line) error {
		due = append(due, l)
		return nil
	}
	wanted := ReaderFunc(func() (Line, error) {
		for len(due) == 0 {
			l, err := r.Next()
			if err != nil {
				return Line{}, err
			}
			_ = g.Pass(l, queue) // queue does not fail
		}
		l := due[0]
		due = due[1:]
		return l, nil
	})
	part := Last(wanted, g.query.Tail)
	return ReaderFunc(func() (Line, error) {
		l, err := part.Next()
		if err == io.EOF {
			part = wanted
		}
		return l, err
	})
}
