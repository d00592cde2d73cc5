package logs

import "time"

// Position is a place in the log of one source. Engines can give several lines the same time, and a later line an
// earlier time, so a time alone would lose or repeat lines. The zero value is the beginning.
type Position struct {
	// Time is the latest time so far. Same counts the lines since the first one with that time, and Lines all lines.
	Time  time.Time `json:"Time"`
	Same  uint64    `json:"Same"`
	Lines uint64    `json:"Lines"`
}

// Advance moves past a line. It raises the line's time to that of its predecessor, so that a log is always ordered.
func (p *Position) Advance(l *Line) {
	if l.Time.After(p.Time) {
		p.Time, p.Same = l.Time, 0
	}
	l.Time = p.Time
	if l.Stream != Gap {
		p.Same++
		p.Lines++
	}
}

// Skipper returns a function for the lines of a log that is read again from some earlier place. It reports whether a
// line is before the position.
func (p Position) Skipper() func(Line) bool {
	reached, passed := false, p.Time.IsZero()
	return func(l Line) bool {
		if passed || l.Time.After(p.Time) {
			passed = true
			return false
		}
		reached = reached || l.Time.Equal(p.Time)
		if !reached || l.Stream == Gap {
			return true
		}
		if p.Same == 0 {
			passed = true
			return false
		}
		p.Same--
		return true
	}
}
