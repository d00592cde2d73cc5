// Package shimlog reads the output that a shim has stored of its container, for `docker logs`: from the end, by time,
// and while the shim writes and rotates the files. It knows nothing of containers but their directory.
package shimlog

import (
	"context"
	"path/filepath"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/container"
	timetypes "github.com/docker/docker/api/types/time"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// poll is how often a followed log is looked at, at least.
const poll = 50 * time.Millisecond

// Query says which lines of a log are wanted.
type Query struct {
	stdout, stderr, follow bool
	since, until           time.Time
	tail                   int // lines; negative: all
}

// ParseQuery reads the options of a request.
func ParseQuery(o *container.LogsOptions) (q Query, err error) {
	q = Query{stdout: o.ShowStdout, stderr: o.ShowStderr, follow: o.Follow, tail: -1}
	if o.Tail != "" && o.Tail != "all" {
		if q.tail, err = strconv.Atoi(o.Tail); err != nil {
			q.tail, err = -1, nil // as Docker does
		}
	}
	for _, t := range []struct {
		text string
		to   *time.Time
	}{{o.Since, &q.since}, {o.Until, &q.until}} {
		if t.text == "" || t.text == "0" {
			continue
		}
		s, ns, err := timetypes.ParseTimestamps(t.text, 0)
		if err != nil {
			return q, errdefs.InvalidParameter(err)
		}
		*t.to = time.Unix(s, ns)
	}
	return q, nil
}

func (q Query) wants(l shim.Entry) bool {
	wantsStream := (l.Stream == "stdout" && q.stdout) || (l.Stream == "stderr" && q.stderr)
	tooEarly := !q.since.IsZero() && l.Time.Before(q.since)
	return wantsStream && !tooEarly && !q.endsBefore(l.Time)
}

// endsBefore reports whether a time is after the query's until, if it has one.
func (q Query) endsBefore(t time.Time) bool { return !q.until.IsZero() && t.After(q.until) }

// counts reports whether a line of a file is a wanted entry.
func (q Query) counts(line []byte) bool {
	l, ok := parseEntry(line)
	return ok && q.wants(l)
}

// Read calls f for the wanted lines of the log in a container's directory, until f returns false. A query that follows
// the log continues until ended reports that nothing more will be written.
func Read(ctx context.Context, dir string, q Query, ended func() bool, f func(shim.Entry) bool) error {
	buffer := buffers.Get().(*[logChunk]byte)
	defer buffers.Put(buffer)
	r := reader{path: filepath.Join(dir, shim.LogFile), buffer: buffer[:], follows: q.follow}
	defer func() { closeAll(r.files) }()
	if err := r.openNewer(); err != nil {
		return err
	}
	left := -1 // lines
	if q.tail >= 0 {
		if err := r.seekTail(ctx, q); err != nil {
			return err
		}
		if q.tail == 0 && !q.follow {
			return nil
		}
		if !q.follow {
			left = q.tail
		}
	}

	backoff := ctxtime.Backoff{First: time.Millisecond, Max: poll}
	for idle := 0; ; idle++ {
		over := !q.follow || ended() || q.endsBefore(time.Now())
		if err := r.openNewer(); err != nil {
			return err
		}
		more, err := r.read(func(l shim.Entry) bool {
			idle = 0
			if !q.wants(l) {
				return ctx.Err() == nil
			}
			left--
			return f(l) && left != 0
		})
		if err != nil || !more || over {
			return err
		}
		if ctxtime.Sleep(ctx, backoff.Pause(idle)) != nil {
			return nil
		}
	}
}
