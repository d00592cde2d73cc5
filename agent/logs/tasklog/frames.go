package tasklog

import (
	"bytes"
	"io"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
)

// frames turns the records of an engine's log into lines, each with a time and at most logs.MaxText bytes.
type frames struct {
	records logs.Reader
	// complete is set if nothing more can be written. Otherwise an unfinished last line is left for the next read.
	complete bool
	// joined is the text of a line that came in pieces. held is a piece that was read ahead, and belongs to the next
	// line.
	joined []byte
	held   []logs.Line

	// rest is what has not been returned of the last record, if hasRest is set. It keeps that record's time.
	rest    logs.Line
	hasRest bool
}

// newFrames returns a reader. A record without a time gets that of its predecessor, or the given one.
func newFrames(r io.Reader, tty bool, begin time.Time) *frames {
	return &frames{records: logs.Records(r, tty), rest: logs.Line{Time: begin}}
}

// Next implements logs.Reader. It joins the pieces of a line, because a search would miss a text that spans two.
// Engines divide long lines, and Podman also short ones.
func (f *frames) Next() (logs.Line, error) {
	l, err := f.piece()
	if err != nil || !l.Partial {
		return l, err
	}
	f.joined = append(f.joined[:0], l.Text...)
	for l.Partial {
		next, err := f.piece()
		if err == io.EOF && f.complete {
			break
		}
		if err != nil {
			return logs.Line{}, err
		}
		if next.Stream != l.Stream || len(f.joined)+len(next.Text) > logs.MaxText {
			f.held = append(f.held, next)
			break
		}
		f.joined, l.Partial = append(f.joined, next.Text...), next.Partial
	}
	l.Text = f.joined
	return l, nil
}

// piece returns a line, or as much of it as one record has.
func (f *frames) piece() (logs.Line, error) {
	if len(f.held) > 0 {
		l := f.held[0]
		f.held = f.held[:0]
		return l, nil
	}
	for !f.hasRest {
		record, err := f.records.Next()
		if err != nil {
			return logs.Line{}, err
		}
		if record.Time.Unix() <= 0 {
			record.Time = f.rest.Time
		}
		f.rest, f.hasRest = record, len(record.Text) > 0 || !record.Partial
	}
	l := f.rest
	line, after, hasNewline := bytes.Cut(l.Text, []byte("\n"))
	switch {
	case len(line) > logs.MaxText:
		f.rest.Text = l.Text[logs.MaxText:]
		l.Text, l.Partial = line[:logs.MaxText], true
	case hasNewline:
		f.rest.Text, f.hasRest = after, len(after) > 0 || !l.Partial
		l.Text, l.Partial = line, false
	default:
		f.hasRest = false
	}
	return l, nil
}
