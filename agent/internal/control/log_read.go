package control

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/raft/state"
)

// A followed log that breaks off is asked for again, because its node may be restarting or changing its program.
const (
	logRetry    = 500 * time.Millisecond
	logPatience = 30 * time.Second
)

// errLogEnd ends the reading of a log after the requested time.
var errLogEnd = errors.New("end of the log that was asked for")

// read sends the new lines of one task's log. After a break it goes on with the next line.
func (s *logStream) read(ctx context.Context, l *taskLog) {
	began := time.Now()
	var broke time.Time // the first break since the log last worked; zero if it never has
	for {
		sent, asked := taskLog{last: l.last, same: l.same}, time.Now()
		opened, err := s.readTask(ctx, l, func(m *backend.LogMessage) error {
			if l.repeated(m) {
				return nil
			}
			sent.note(m)
			broke = time.Time{}
			if !s.send(ctx, m) {
				return context.Cause(ctx)
			}
			return nil
		})
		if opened && (broke.IsZero() || time.Since(asked) > logPatience) {
			broke = time.Now()
		}
		again := err != nil && time.Since(broke) <= logPatience
		if err == nil && l.task.Status.State == swarm.TaskStateStarting {
			// Its container may not have run yet. An engine ends the log of such a container at once.
			l.task = s.cluster.Store().View().Task(l.task.ID)
			again = l.task != nil
		}
		if !again || ctxtime.Sleep(ctx, logRetry) != nil {
			s.reportFailure(ctx, l, err)
			return
		}
		l.last, l.same = sent.last, sent.same
		if l.last.IsZero() && l.opts.Tail == "0" {
			l.last = began // the client wants no older lines
		}
		l.resume()
	}
}

// readTask reads one task's log to its end. It reports whether the node has begun to send it.
func (s *logStream) readTask(ctx context.Context, l *taskLog, emit func(*backend.LogMessage) error) (bool, error) {
	t := l.task
	stream, tty, err := s.cluster.Logs(ctx, t.NodeID, t.ID, l.opts)
	if cerrdefs.IsNotFound(err) && state.Terminal(t.Status.State) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	unblock := context.AfterFunc(ctx, func() { stream.Close() })
	defer unblock()
	defer stream.Close()
	attrs := logAttrs(t)
	err = readLog(stream, tty, func(source string, at time.Time, line []byte) error {
		if !s.until.IsZero() && at.After(s.until) {
			return errLogEnd
		}
		// Docker's writer sorts Attrs in place, so each message needs its own.
		m := &backend.LogMessage{Source: source, Timestamp: at, Line: line, Attrs: slices.Clone(attrs)}
		if l.opts.Details {
			var details []backend.LogAttr
			details, m.Line = cutDetails(line)
			m.Attrs = append(m.Attrs, details...)
		}
		return emit(m)
	})
	if errors.Is(err, errLogEnd) {
		return true, nil
	}
	return true, err
}

// reportFailure tells the client why a task's log is not complete, if err says so.
func (s *logStream) reportFailure(ctx context.Context, l *taskLog, err error) {
	if err != nil && ctx.Err() == nil {
		l.failed = true
		s.reportProblem(ctx, l.task, fmt.Sprintf("task %s on node %s: %v", l.task.ID, l.node, err))
	}
}

const (
	frameHeader = 8
	// maxFrame is the largest log record that is accepted; engines split lines at 16 KiB.
	maxFrame = 1 << 20
	maxLine  = 64 << 10
)

// errFrame means that a stream does not have an engine's format.
var errFrame = errors.New("damaged log stream")

// readLog reads an engine's log with timestamps, record by record. The callback may keep each line.
func readLog(r io.Reader, tty bool, emit func(source string, at time.Time, line []byte) error) error {
	if tty {
		return readLines(r, emit)
	}
	br := bufio.NewReader(r)
	var head [frameHeader]byte
	for {
		if _, err := io.ReadFull(br, head[:]); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return fmt.Errorf("read log: %w", err)
		}
		size := binary.BigEndian.Uint32(head[4:])
		if size > maxFrame {
			return fmt.Errorf("%w: record of %d bytes", errFrame, size)
		}
		data := make([]byte, size)
		if _, err := io.ReadFull(br, data); err != nil {
			return fmt.Errorf("read log: %w", err)
		}
		source := ""
		switch stdcopy.StdType(head[0]) {
		case stdcopy.Stdin, stdcopy.Stdout:
			source = "stdout"
		case stdcopy.Stderr:
			source = "stderr"
		case stdcopy.Systemerr:
			return errors.New(string(bytes.TrimSpace(data)))
		default:
			return fmt.Errorf("%w: stream %d", errFrame, head[0])
		}
		at, line := cutTimestamp(data)
		if err := emit(source, at, line); err != nil {
			return err
		}
	}
}

// readLines reads the log of a container with a terminal, which has no frames.
func readLines(r io.Reader, emit func(source string, at time.Time, line []byte) error) error {
	br := bufio.NewReaderSize(r, maxLine)
	for {
		data, err := br.ReadSlice('\n')
		if len(data) > 0 {
			at, line := cutTimestamp(bytes.Clone(data))
			if eerr := emit("stdout", at, line); eerr != nil {
				return eerr
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return fmt.Errorf("read log: %w", err)
		}
	}
}

// cutTimestamp separates the leading RFC 3339 time from a record. A record without one gets the zero time.
func cutTimestamp(data []byte) (time.Time, []byte) {
	stamp, line, ok := bytes.Cut(data, []byte(" "))
	if !ok || len(stamp) > len("2006-01-02T15:04:05.000000000+00:00") {
		return time.Time{}, data
	}
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil {
		return time.Time{}, data
	}
	return at, line
}
