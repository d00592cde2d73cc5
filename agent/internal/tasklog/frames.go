package tasklog

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/internal/logs"
)

const (
	frameHeader = 8
	// maxFrame is the largest record that is accepted. Engines divide lines at 16 KiB or less.
	maxFrame = 1 << 20
	// readBuffer is also where the lines of a terminal are divided.
	readBuffer = 32 << 10
	maxStamp   = len("2006-01-02T15:04:05.000000000+00:00")
)

var errFrame = errors.New("damaged log stream")

// frames reads the lines of an engine's log with timestamps: in Docker's frames, or as text from a terminal.
type frames struct {
	in  *bufio.Reader
	tty bool
	// complete is set if nothing more can be written. Otherwise an unfinished last line is left for the next read.
	complete bool
	// joined is the text of a line that came in pieces. held is a piece that was read ahead, and belongs to the next
	// line.
	joined []byte
	held   []logs.Line

	// line has the time and the stream of the last record, and rest what has not been returned of it.
	line   logs.Line
	rest   []byte
	buffer []byte
}

// newFrames returns a reader. A record without a time gets that of its predecessor, or the given one.
func newFrames(r io.Reader, tty bool, begin time.Time) *frames {
	first := logs.Line{Time: begin, Stream: logs.Stdout}
	return &frames{in: bufio.NewReaderSize(r, readBuffer), tty: tty, line: first}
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
	for len(f.rest) == 0 {
		record, err := f.record()
		if err != nil {
			return logs.Line{}, err
		}
		f.rest = f.cutTime(record)
	}
	l := f.line
	end := bytes.IndexByte(f.rest, '\n')
	l.Partial = end < 0 || end > logs.MaxText
	if l.Partial {
		end = min(len(f.rest), logs.MaxText)
		l.Text, f.rest = f.rest[:end], f.rest[end:]
	} else {
		l.Text, f.rest = f.rest[:end], f.rest[end+1:]
	}
	return l, nil
}

func (f *frames) cutTime(record []byte) []byte {
	stamp, text, ok := bytes.Cut(record, []byte(" "))
	var at time.Time
	if !ok || len(stamp) > maxStamp || at.UnmarshalText(stamp) != nil {
		return record
	}
	if at.Unix() > 0 {
		f.line.Time = at
	}
	return text
}

func (f *frames) record() ([]byte, error) {
	if f.tty {
		text, err := f.in.ReadSlice('\n')
		if len(text) > 0 && (err == io.EOF || err == bufio.ErrBufferFull) {
			err = nil
		}
		return text, err
	}
	head, err := f.in.Peek(frameHeader)
	if err == io.EOF && len(head) > 0 {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, err
	}
	stream, size := stdcopy.StdType(head[0]), binary.BigEndian.Uint32(head[4:])
	if size > maxFrame {
		return nil, fmt.Errorf("%w: a record of %d bytes", errFrame, size)
	}
	f.buffer = slices.Grow(f.buffer[:0], frameHeader+int(size))[:frameHeader+size]
	if _, err := io.ReadFull(f.in, f.buffer); err != nil {
		return nil, err
	}
	switch stream {
	case stdcopy.Stdin, stdcopy.Stdout:
		f.line.Stream = logs.Stdout
	case stdcopy.Stderr:
		f.line.Stream = logs.Stderr
	case stdcopy.Systemerr:
		return nil, errors.New(string(bytes.TrimSpace(f.buffer[frameHeader:])))
	default:
		return nil, fmt.Errorf("%w: stream %d", errFrame, stream)
	}
	return f.buffer[frameHeader:], nil
}
