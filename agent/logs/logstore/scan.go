package logstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
)

// span is the part of a segment that a View reads.
type span struct {
	segment     *segment
	from, to    int64
	first, last time.Time
}

// frame is the place and the index of a frame of lines.
type frame struct {
	at int64
	index
}

// scanner returns the wanted lines of a span. It holds one frame, and has no file open between two calls.
type scanner struct {
	view *View
	span span
	// ended returns an error once the search has been cancelled.
	ended func() error

	begun   bool
	frames  []frame // those that are still to be read
	damaged bool    // a warning is due
	buffers *buffers
	matcher *logs.Matcher
	clock   clock
	// text is the unread rest of the frame, and folded is the same text as Matcher.Fold returns it. folded is
	// nil if the frame has to be searched line by line.
	text, folded []byte
}

func (v *View) newScanner(ctx context.Context, sp span) *scanner {
	return &scanner{view: v, span: sp, ended: ctx.Err}
}

// Next implements logs.Reader.
func (s *scanner) Next() (logs.Line, error) {
	if !s.begun {
		s.begin()
	}
	for {
		if l, ok := s.nextInFrame(); ok {
			return l, nil
		}
		if err := s.ended(); err != nil {
			return logs.Line{}, err
		}
		if len(s.frames) == 0 {
			return s.end()
		}
		s.load(s.frames[0])
		s.frames = s.frames[min(1, len(s.frames)):]
	}
}

func (s *scanner) end() (logs.Line, error) {
	s.release()
	if !s.damaged {
		return logs.Line{}, io.EOF
	}
	s.damaged = false
	return logs.Warn(fmt.Sprintf("lines of %s from %s cannot be read: their file is damaged",
		s.span.segment.series.Source.Service, s.span.first.UTC().Format(time.RFC3339))), nil
}

func (s *scanner) release() {
	if s.buffers != nil {
		bufferPool.Put(s.buffers)
	}
	s.buffers, s.text, s.folded = nil, nil, nil
}

// begin finds the frames with wanted times.
func (s *scanner) begin() {
	s.begun = true
	s.matcher = logs.NewMatcher(s.view.query)
	s.buffers = bufferPool.Get().(*buffers)
	f := s.open()
	if f == nil {
		return
	}
	defer f.Close()
	for at := s.span.from; at < s.span.to; {
		x, err := readIndex(f, at)
		if err != nil {
			s.damaged = true
			return
		}
		s.view.read += indexSize
		if s.view.query.Overlaps(time.Unix(0, x.first), time.Unix(0, x.last)) {
			s.frames = append(s.frames, frame{at + indexSize, x})
		}
		at += indexSize + int64(x.size)
	}
}

// open returns nil if the file cannot be read. It is no fault if the budget has deleted it meanwhile.
func (s *scanner) open() *os.File {
	f, err := os.Open(s.view.store.path(s.span.segment.name))
	if err != nil {
		s.frames, s.damaged = nil, s.damaged || !errors.Is(err, fs.ErrNotExist)
		return nil
	}
	return f
}

// load makes a frame the current one.
func (s *scanner) load(fr frame) {
	s.text, s.folded = nil, nil
	f := s.open()
	if f == nil {
		return
	}
	defer f.Close()
	b := s.buffers
	b.packed = slices.Grow(b.packed[:0], int(fr.size))[:fr.size]
	_, err := f.ReadAt(b.packed, fr.at)
	s.view.read += int64(fr.size)
	if err == nil {
		b.text, err = decoder().DecodeAll(b.packed, b.text[:0])
	}
	if err != nil || !bytes.HasSuffix(b.text, []byte("\n")) {
		s.damaged = true
		return
	}
	folded := s.matcher.Fold(b.text)
	switch {
	case fr.hasGap: // which matches any text
		s.text = b.text
	case len(folded) == len(b.text):
		s.text, s.folded = b.text, folded
	case s.matcher.Index(folded) >= 0: // without its color codes, the text has other offsets
		s.text = b.text
	}
}

// nextInFrame returns the next wanted line of the current frame. It looks for the text in the whole frame, which is
// much faster than line by line.
func (s *scanner) nextInFrame() (logs.Line, bool) {
	for len(s.text) > 0 {
		hit := 0
		if s.folded != nil {
			hit = s.matcher.Index(s.folded)
		}
		if hit < 0 {
			break
		}
		start := bytes.LastIndexByte(s.text[:hit], '\n') + 1
		end := hit + bytes.IndexByte(s.text[hit:], '\n')
		l, err := s.clock.parseLine(s.text[start:end])
		s.text = s.text[end+1:]
		if s.folded != nil {
			s.folded = s.folded[end+1:]
		}
		if err != nil {
			s.damaged = true
			continue
		}
		if s.matcher.Matches(l) { // the hit may be in the time
			l.Source = &s.span.segment.series.Source
			return l, true
		}
	}
	s.text, s.folded = nil, nil
	return logs.Line{}, false
}
