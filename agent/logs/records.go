package logs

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
)

const (
	frameHeader = 8
	// maxFrame is the largest record that is accepted. Engines divide lines at 16 KiB or less.
	maxFrame   = 1 << 20
	readBuffer = 32 << 10
	maxStamp   = len("2006-01-02T15:04:05.000000000+00:00")
)

var errFrame = errors.New("damaged log stream")

// Records returns the records of a container engine's log with timestamps. They come in Docker's frames, or as text if
// the container has a terminal. A record is returned as the engine has sent it: its Time is zero if it has none, it is
// Partial unless it ends with a newline, and its Text may contain further newlines and exceed MaxText.
func Records(r io.Reader, tty bool) Reader {
	if tty {
		return &terminalRecords{in: bufio.NewReaderSize(r, MaxText)}
	}
	return &framedRecords{in: bufio.NewReaderSize(r, readBuffer)}
}

type terminalRecords struct{ in *bufio.Reader }

func (r *terminalRecords) Next() (Line, error) {
	record, err := r.in.ReadSlice('\n')
	switch {
	case err == io.EOF && len(record) == 0:
		return Line{}, io.EOF
	case err != nil && err != io.EOF && err != bufio.ErrBufferFull:
		return Line{}, fmt.Errorf("read log: %w", err)
	}
	return parseRecord(Stdout, record), nil
}

type framedRecords struct {
	in    *bufio.Reader
	frame []byte
}

func (r *framedRecords) Next() (Line, error) {
	head, err := r.in.Peek(frameHeader)
	if err == io.EOF && len(head) == 0 {
		return Line{}, io.EOF
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return Line{}, fmt.Errorf("read log: %w", err)
	}
	stream, size := stdcopy.StdType(head[0]), binary.BigEndian.Uint32(head[4:])
	if size > maxFrame {
		return Line{}, fmt.Errorf("%w: record of %d bytes", errFrame, size)
	}
	r.frame = slices.Grow(r.frame[:0], frameHeader+int(size))[:frameHeader+size]
	if _, err := io.ReadFull(r.in, r.frame); err != nil {
		return Line{}, fmt.Errorf("read log: %w", err)
	}
	record := r.frame[frameHeader:]
	switch stream {
	case stdcopy.Stdin, stdcopy.Stdout:
		return parseRecord(Stdout, record), nil
	case stdcopy.Stderr:
		return parseRecord(Stderr, record), nil
	case stdcopy.Systemerr:
		return Line{}, errors.New(string(bytes.TrimSpace(record)))
	}
	return Line{}, fmt.Errorf("%w: stream %d", errFrame, stream)
}

func parseRecord(stream Stream, record []byte) Line {
	l := Line{Stream: stream}
	stamp, text, hasSpace := bytes.Cut(record, []byte(" "))
	var at time.Time
	if hasSpace && len(stamp) <= maxStamp && at.UnmarshalText(stamp) == nil {
		l.Time, record = at, text
	}
	text, isWhole := bytes.CutSuffix(record, []byte("\n"))
	l.Text, l.Partial = text, !isWhole
	return l
}
