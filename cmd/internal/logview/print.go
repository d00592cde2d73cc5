package logview

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// printAfter is how many bytes are collected before they are printed, while more lines are waiting.
	printAfter = 32 << 10
	// maxGaps limits the warnings about missing lines.
	maxGaps = 3
	// saveEvery is the shortest time between two writes of a cursor file.
	saveEvery = time.Second

	// A followed log that breaks off is asked for again after retryPause, until no manager has answered for maxOutage.
	retryPause = time.Second
	maxOutage  = 10 * time.Minute
	// idlePause is how often an Endless search asks again while the swarm has no service that could write.
	idlePause = 5 * time.Second
)

// ErrBreaks is the error for a log that ends before its last line.
var ErrBreaks = errors.New("the log ended early: the node stopped, was upgraded, or is no longer reachable")

// Manager answers searches. It is an api.Client, which may reach another manager with each request.
type Manager interface {
	Logs(ctx context.Context, stack string, query url.Values) (io.ReadCloser, error)
}

// Printer prints the answer to one query.
type Printer struct {
	// Out receives the lines of all streams, and Err the warnings.
	Out, Err io.Writer
	// Format appends a line as it is printed, with its newline.
	Format func(to []byte, l logs.Line) []byte
	// PassOver, if set, makes the next request prefer another manager than the last one.
	PassOver func()
	// CursorFile, if set, records how far the lines have been printed. If it exists, it replaces the query's Since and
	// Tail.
	CursorFile string
	// Endless goes on following after the searched services have ended, because there may be new ones.
	Endless bool

	query logs.Query
	// place is nil until it is known where the lines begin. It includes those in text.
	place *place
	text  []byte
	gaps  int
	// unsaved is set if place has changed since it was saved, at savedAt.
	unsaved bool
	savedAt time.Time
	// lostAt is when the manager was lost, and zero while one answers.
	lostAt time.Time
}

// Print searches the logs, and prints the result. With Query.Follow it goes on after the loss of the manager, with the
// next line. A warning is no error, and neither is the end of ctx with Query.Follow.
func (p *Printer) Print(ctx context.Context, m Manager, q logs.Query) (err error) {
	p.query = q
	if p.CursorFile != "" {
		if p.place, err = loadPlace(p.CursorFile, q); err != nil {
			return err
		}
	}
	if q.Tail == nil {
		p.beginAt(q.Since)
	}
	a, err := p.ask(ctx, m)
	if err != nil {
		return err
	}
	if q.Follow {
		return p.follow(ctx, m, a)
	}
	return a.print()
}

// follow prints an answer, and those that continue it.
func (p *Printer) follow(ctx context.Context, m Manager, a *answer) error {
	for {
		err := a.print()
		_, broke := errors.AsType[*breakError](err)
		switch {
		case broke && ctx.Err() != nil:
			return nil
		case broke:
			a, err = p.askAgain(ctx, m, err)
		case err != nil || !p.waitsForServices():
			return err
		default:
			_ = ctxtime.Sleep(ctx, idlePause) // then the request fails
			if a, err = p.ask(ctx, m); err != nil {
				a, err = p.askAgain(ctx, m, err)
			}
		}
		if a == nil {
			return err
		}
	}
}

func (p *Printer) waitsForServices() bool {
	return p.Endless && (p.query.Until.IsZero() || time.Now().Before(p.query.Until))
}

// askAgain returns the first answer after a failure. It returns neither that nor an error if ctx has ended.
func (p *Printer) askAgain(ctx context.Context, m Manager, failure error) (*answer, error) {
	if p.lostAt.IsZero() && ctx.Err() == nil {
		p.lostAt = time.Now()
		fmt.Fprintln(p.Err, "warning: the connection to the manager is lost: the log goes on when a manager answers")
	}
	// After a mere break, the same manager is asked first: it may have ended the answer because the user was removed.
	mayWork := !errors.Is(failure, errSilent)
	for ctxtime.Sleep(ctx, retryPause) == nil {
		if isRefusal(failure) {
			return nil, fmt.Errorf("the log ended early: %w", failure)
		}
		if time.Since(p.lostAt) > maxOutage {
			return nil, fmt.Errorf("the log ended early, and no manager has answered for %.0f minutes: %s",
				maxOutage.Minutes(), failure)
		}
		if !mayWork && p.PassOver != nil {
			p.PassOver()
		}
		a, err := p.ask(ctx, m)
		if err == nil {
			return a, nil
		}
		failure, mayWork = err, false
	}
	return nil, nil
}

// isRefusal reports whether a manager has given an answer that waiting will not change.
func isRefusal(err error) bool {
	status := api.StatusOf(err)
	return status >= http.StatusBadRequest && status <= http.StatusNotFound
}

// beginAt sets the place, unless it is known already.
func (p *Printer) beginAt(since time.Time) {
	if p.place != nil {
		return
	}
	if since.Before(p.query.Since) {
		since = p.query.Since
	}
	p.place, p.unsaved = newPlace(p.query, since), true
}

// take prints a line, or leaves it for flush.
func (p *Printer) take(l logs.Line) error {
	if l.Stream != logs.Warning && (p.query.Follow || p.CursorFile != "") {
		// The first line of a tail may have been parted from others with its time, so the place is after all of them.
		p.beginAt(l.Time.Add(time.Nanosecond))
		p.place.note(p.query, l)
		p.unsaved = true
	}
	if l.Stream == logs.Warning || l.Stream == logs.Gap {
		err := p.flush()
		p.warn(l)
		return err
	}
	p.text = p.Format(p.text, l)
	if len(p.text) < printAfter {
		return nil
	}
	return p.flush()
}

func (p *Printer) flush() error {
	if len(p.text) > 0 {
		if _, err := p.Out.Write(p.text); err != nil {
			return err
		}
	}
	p.text = p.text[:0]
	if time.Since(p.savedAt) < saveEvery {
		return nil
	}
	return p.save()
}

// save writes the cursor file. All lines must have been printed.
func (p *Printer) save() error {
	if p.CursorFile == "" || !p.unsaved {
		return nil
	}
	p.unsaved, p.savedAt = false, time.Now()
	return p.place.save(p.CursorFile)
}

func (p *Printer) warn(l logs.Line) {
	if l.Stream == logs.Warning {
		fmt.Fprintf(p.Err, "warning: %s\n", l.Text)
		return
	}
	p.gaps++
	switch {
	case p.gaps <= maxGaps || p.Endless:
		fmt.Fprintf(p.Err, "warning: lines of %s on %s are missing before %s: %s\n", l.Source.Service, l.Source.Node,
			l.Time.Local().Format(time.DateTime), l.Text)
	case p.gaps == maxGaps+1:
		fmt.Fprintln(p.Err, "warning: more lines are missing later on")
	}
}
