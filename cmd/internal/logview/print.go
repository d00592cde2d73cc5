package logview

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/meshswarm/meshswarm/internal/logs"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

const (
	// printAfter is how many bytes are collected before they are printed, while more lines are waiting.
	printAfter = 32 << 10
	// maxGaps limits the warnings about missing lines.
	maxGaps = 3
)

// ErrBreaks is the error for a log that ends before its last line.
var ErrBreaks = errors.New("the log ended early: the node stopped, was upgraded, or is no longer reachable")

// NeedsUpgrade reports whether an error of Print means that a manager or a node runs a version that cannot search logs,
// such as 0.4. Nothing has been printed then.
func NeedsUpgrade(err error) bool {
	status := ownapi.StatusOf(err)
	return status == http.StatusNotFound || status == http.StatusNotImplemented
}

// Printer prints the answer to a query.
type Printer struct {
	// Out receives the lines of all streams, and Err the warnings.
	Out, Err io.Writer
	// Format appends a line as it is printed, with its newline.
	Format func(to []byte, l logs.Line) []byte

	text []byte
	gaps int
}

// Print searches the logs, and prints the result. A warning is no error, and neither is the end of ctx with
// Query.Follow.
func (p *Printer) Print(ctx context.Context, c ownapi.Client, q logs.Query) error {
	body, err := c.Logs(ctx, q.Stack, q.Values())
	if err != nil {
		return err
	}
	defer body.Close()
	lines := logs.NewDecoder(body)
	err = p.printPart(lines)
	if err == nil && q.Follow {
		err = p.printPart(lines)
	}
	switch {
	case ctx.Err() != nil && q.Follow:
		return nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		return ErrBreaks
	}
	return err
}

// printPart prints one part of the answer: the existing lines, or with Query.Follow the new ones after them.
func (p *Printer) printPart(lines *logs.Decoder) error {
	err := logs.Each(lines, func(l logs.Line) error {
		if l.Stream == logs.Warning || l.Stream == logs.Gap {
			err := p.flush()
			p.warn(l)
			return err
		}
		p.text = p.Format(p.text, l)
		if len(p.text) < printAfter && !lines.Idle() {
			return nil
		}
		return p.flush()
	})
	if flushErr := p.flush(); err == nil {
		return flushErr
	}
	return err
}

func (p *Printer) flush() (err error) {
	if len(p.text) > 0 {
		_, err = p.Out.Write(p.text)
	}
	p.text = p.text[:0]
	return err
}

func (p *Printer) warn(l logs.Line) {
	if l.Stream == logs.Warning {
		fmt.Fprintf(p.Err, "warning: %s\n", l.Text)
		return
	}
	p.gaps++
	switch {
	case p.gaps <= maxGaps:
		fmt.Fprintf(p.Err, "warning: lines of %s on %s are missing before %s: %s\n", l.Source.Service, l.Source.Node,
			l.Time.Local().Format(time.DateTime), l.Text)
	case p.gaps == maxGaps+1:
		fmt.Fprintln(p.Err, "warning: more lines are missing later on")
	}
}
