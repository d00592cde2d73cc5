package tasklog

import (
	"context"
	"io"
	"strconv"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/logs"
)

// Engines find a time by reading a log from its beginning, but find its last lines at once. So a reader first asks for
// minTail lines from the end, and multiplies that number by growth until the lines reach back to its position. Beyond
// maxTail, and for a position in the first shortLog lines, it asks for the whole log.
const (
	minTail  = 32
	growth   = 4
	maxTail  = 1 << 19
	shortLog = 200
	allLines = -1
	// maxPieces is how many of an engine's lines one line can take.
	maxPieces = logs.MaxText / (16 << 10)
)

const gapText = "the container engine dropped them before they could be kept"

// request says where a read of a log begins.
type request struct {
	// from is the position after which lines are returned. expected is about how many there are.
	from     logs.Position
	expected int
	// since and last allow the reader to skip lines: it may begin anywhere before since, or last lines from the end.
	since time.Time
	last  int
	// follow asks for new lines, too. The caller has to read again if they end before the container does.
	follow bool
}

// reader returns the lines of a container's log after a position.
type reader struct {
	// position is after the line that was returned last.
	position logs.Position
	source   *logs.Source
	body     io.Closer
	frames   *frames
	skip     func(logs.Line) bool
	// ahead are the lines to return before the next one of frames.
	ahead []logs.Line
}

// read opens a log. The error is errUnreadable, or the engine's. The caller closes the reader.
func (c *Collector) read(ctx context.Context, t listed, req request) (*reader, error) {
	f, err := c.formatOf(ctx, t.taskLog)
	if err != nil {
		return nil, err
	}
	if f.driver == "none" {
		return nil, errUnreadable
	}
	o := container.LogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Follow: req.follow}
	tail := minTail + int(req.from.Same) + max(req.expected, maxPieces*req.last)
	if req.from.Lines <= shortLog && req.since.IsZero() && req.last == 0 {
		tail = allLines
	}
	// Podman 4 garbles the pieces of lines in a tail, and takes minutes for a long one. It drops lines of a followed
	// log when the container ends. Its times have no fractions.
	if f.podman {
		tail, o.Follow = allLines, false
		o.Since = strconv.FormatInt(max(req.from.Time.Unix()-1, 1), 10)
	}
	for ; ; tail *= growth {
		o.Tail = strconv.Itoa(tail)
		if tail == allLines || tail > maxTail {
			tail, o.Tail = allLines, "all"
		}
		body, err := c.cfg.Engine.ContainerLogs(ctx, t.id, o)
		if cerrdefs.IsNotImplemented(err) {
			return nil, errUnreadable
		}
		if err != nil {
			return nil, err
		}
		r := &reader{position: req.from, source: &t.Source, body: body, skip: req.from.Skipper(),
			frames: newFrames(body, f.tty, t.created)}
		r.frames.complete = t.ended
		found, err := r.seek(req, tail == allLines)
		if found {
			return r, nil
		}
		r.close()
		if err != nil {
			return nil, err
		}
	}
}

// seek skips the lines before the position's time. It reports whether the engine's lines begin early enough; otherwise
// the caller has to ask for a longer tail. whole says that they are the entire log. If lines are missing even then, the
// engine has dropped them, and the reader begins with a gap.
func (r *reader) seek(req request, whole bool) (found bool, err error) {
	l, err := r.frames.Next()
	isFirst := true
	for err == nil && l.Time.Before(req.from.Time) {
		l, err = r.frames.Next()
		isFirst = false
	}
	if err == io.EOF {
		return whole || isFirst, nil
	}
	if err != nil {
		return false, err
	}
	r.ahead = []logs.Line{l}
	switch {
	case l.Time.Equal(req.from.Time): // a tail may begin in the middle of the lines with that time
		return whole || !isFirst, nil
	case !whole:
		r.position.Lines += shortLog // or more, which are not read
		return req.last > 0 || l.Time.Before(req.since), nil
	case !req.from.Time.IsZero():
		r.ahead = []logs.Line{{Time: l.Time, Stream: logs.Gap, Text: []byte(gapText)}, l}
	}
	return true, nil
}

// Next implements logs.Reader.
func (r *reader) Next() (l logs.Line, err error) {
	for {
		if len(r.ahead) > 0 {
			l, r.ahead = r.ahead[0], r.ahead[1:]
		} else if l, err = r.frames.Next(); err != nil {
			return l, err
		}
		if !r.skip(l) {
			r.position.Advance(&l)
			l.Source = r.source
			return l, nil
		}
	}
}

func (r *reader) close() { _ = r.body.Close() }
