package logs

import (
	"fmt"
	"maps"
	"time"
)

// A node sends the new lines of its logs side by side, so they are not ordered, and a loud log lags behind if the
// reader is slow. Every log that lags has a line among any round of lines. After each round, a Cursor therefore moves
// to the round's earliest line, less the overlap by which the first line of another log may be late.
const (
	round   = 4096
	overlap = 30 * time.Second
)

// Cursor is how far the lines of one node have been passed on. To go on after a break, ask the node again from Since,
// without a tail, and leave out the lines that Skipper reports. Only the node's own clock moves a Cursor.
type Cursor struct {
	Since time.Time `json:"Since"`
	// Pinned keeps Since where it is, because the context of a later match can be of any age.
	Pinned bool `json:"Pinned,omitempty"`
	// Sources has the position of each source that has had a line from Since on.
	Sources map[string]*Position `json:"Sources,omitempty"`

	// Lines and Earliest describe the present round, which may span many runs of a command.
	Lines    int       `json:"Lines,omitempty"`
	Earliest time.Time `json:"Earliest,omitzero"`
}

// NewCursor returns a Cursor for the answer to a query, which takes the lines before since as passed on.
func NewCursor(q Query, since time.Time) *Cursor {
	return &Cursor{Since: since, Pinned: q.HasContext()}
}

// Note records that a line has been passed on.
func (c *Cursor) Note(l Line) {
	if l.Stream == Warning || l.Time.Before(c.Since) {
		return
	}
	if c.Lines == 0 || l.Time.Before(c.Earliest) {
		c.Earliest = l.Time
	}
	if c.Sources == nil {
		c.Sources = map[string]*Position{}
	}
	key := l.Source.key()
	if c.Sources[key] == nil {
		c.Sources[key] = new(Position)
	}
	c.Sources[key].Advance(&l)
	c.Lines++
	if c.Lines >= round {
		c.endRound()
	}
}

func (c *Cursor) endRound() {
	c.Lines = 0
	since := c.Earliest.Add(-overlap)
	if c.Pinned || !since.After(c.Since) {
		return
	}
	c.Since = since
	maps.DeleteFunc(c.Sources, func(_ string, p *Position) bool { return p.Time.Before(since) })
}

// Skipper returns a function for the lines of a new answer that begins at Since or earlier. It reports whether a line
// had been passed on when Skipper was called.
func (c *Cursor) Skipper() func(Line) bool {
	since, skippers := c.Since, map[string]func(Line) bool{}
	for key, position := range c.Sources {
		skippers[key] = position.Skipper()
	}
	return func(l Line) bool {
		if l.Time.Before(since) {
			return true
		}
		skip := skippers[l.Source.key()]
		return skip != nil && skip(l)
	}
}

// key identifies a source among those of its node.
func (s *Source) key() string {
	if s.Kind == Tasks {
		return s.Task
	}
	return fmt.Sprintf("%s %s %s %t", s.Stack, s.ServiceID, s.Site, s.Failed)
}
