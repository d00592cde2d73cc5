package logview

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
)

const (
	// maxSilence is how long a manager may send nothing. A frozen one closes no connection.
	maxSilence = 8 * logs.Heartbeat
	// maxConnect limits a request after a break. It leaves time to try several managers.
	maxConnect = 45 * time.Second
)

var errSilent = errors.New("the log ended early: the manager has stopped answering")

// breakError is a failure to read an answer, as opposed to one to print it.
type breakError struct{ error }

func (e *breakError) Unwrap() error { return e.error }

// answer is the response to one request of a Printer.
type answer struct {
	printer *Printer
	body    io.ReadCloser
	// abort ends the request, and cause returns why it has ended.
	abort context.CancelCauseFunc
	cause func() error
	// printed reports whether an earlier answer had a line.
	printed func(logs.Line) bool
	// began is the manager's time at the beginning.
	began time.Time
}

// ask requests the lines that have not been printed yet.
func (p *Printer) ask(ctx context.Context, m Manager) (*answer, error) {
	ctx, abort := context.WithCancelCause(ctx)
	a := &answer{printer: p, abort: abort, cause: func() error { return context.Cause(ctx) }}
	q := p.query
	a.printed = func(logs.Line) bool { return false }
	if p.place != nil {
		q, a.printed = p.place.resume(q)
	}
	if !p.lostAt.IsZero() {
		defer a.abortAfter(maxConnect).Stop()
	}
	var err error
	if a.body, err = m.Logs(ctx, q.Stack, q.Values()); err != nil {
		abort(err)
		return nil, err
	}
	return a, nil
}

func (a *answer) abortAfter(limit time.Duration) *time.Timer {
	return time.AfterFunc(limit, func() { a.abort(errSilent) })
}

// Read implements io.Reader. It first prints what is waiting, and fails if the manager is silent. The time that a slow
// reader of the output takes does not count as silence.
func (a *answer) Read(b []byte) (int, error) {
	p := a.printer
	if err := p.flush(); err != nil {
		return 0, &printError{err}
	}
	defer a.abortAfter(maxSilence).Stop()
	n, err := a.body.Read(b)
	if err != nil && a.cause() != nil {
		err = a.cause()
	}
	return n, err
}

// printError carries a failure to print through the decoder.
type printError struct{ error }

// print prints the answer, and closes it. If it ends early, the error is a breakError.
func (a *answer) print() error {
	defer a.abort(nil)
	defer a.body.Close()
	p := a.printer
	lines := logs.NewDecoder(a)
	lines.Heartbeat = a.heartbeat
	err := a.printPart(lines)
	if err == nil {
		p.beginAt(a.began)
	}
	if err == nil && p.query.Follow {
		err = a.printPart(lines)
		if err == nil && !lines.Done() { // a manager that stops ends its answers properly
			err = &breakError{ErrBreaks}
		}
	}
	if _, broke := errors.AsType[*breakError](err); err != nil && !broke {
		return err
	}
	if err := p.flush(); err != nil {
		return err
	}
	if err := p.save(); err != nil {
		return err
	}
	return err
}

// printPart prints one part of the answer: the existing lines, or with Query.Follow the new ones after them.
func (a *answer) printPart(lines *logs.Decoder) error {
	for {
		l, err := lines.Next()
		if failed, ok := errors.AsType[*printError](err); ok {
			return failed.error
		}
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = ErrBreaks
		}
		if err != nil && err != io.EOF {
			return &breakError{err}
		}
		if a.began.IsZero() { // a manager that begins without its time also ignores parts of the query
			return api.ErrOldSwarm
		}
		if err == io.EOF {
			return nil
		}
		if l.Stream != logs.Warning && a.printed(l) {
			continue
		}
		if err := a.printer.take(l); err != nil {
			return err
		}
	}
}

func (a *answer) heartbeat(now time.Time) {
	p := a.printer
	if a.began.IsZero() {
		a.began = now
	}
	if p.query.Tail != nil && *p.query.Tail == 0 {
		p.beginAt(now)
	}
	p.reconnected()
}

func (p *Printer) reconnected() {
	if !p.lostAt.IsZero() {
		fmt.Fprintln(p.Err, "note: a manager answers, and the log goes on where it stopped")
	}
	p.lostAt = time.Time{}
}
