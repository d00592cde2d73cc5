package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// logPoll is how often a log that is followed is looked at.
const logPoll = 200 * time.Millisecond

// serveLog answers GET /log?tail=LINES&follow=1 with this node's log: the file before the last rotation, then the
// current one.
func (s *Server) serveLog(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	lines, err := strconv.ParseInt(cmp.Or(r.FormValue("tail"), "-1"), 10, 64)
	if err != nil {
		return apierr.Invalid("tail: %q is not a number of lines", r.FormValue("tail"))
	}
	text, _ := os.ReadFile(s.cfg.LogFile + ".1")
	f, err := os.Open(s.cfg.LogFile)
	if err != nil {
		return apierr.Unavailable("read the node's log: %w", err)
	}
	defer func() { _ = f.Close() }()
	all := bytes.NewBuffer(text)
	if _, err := all.ReadFrom(f); err != nil {
		return apierr.Unavailable("read the node's log: %w", err)
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, err = w.Write(tailOf(all.Bytes(), lines))
	for err == nil && httputils.BoolValue(r, "follow") {
		if http.NewResponseController(w).Flush() != nil || ctxtime.Sleep(ctx, logPoll) != nil {
			break
		}
		open, _ := f.Stat()
		named, _ := os.Stat(s.cfg.LogFile) // before the copy, so that no line of a rotated file is left
		_, err = io.Copy(w, f)
		if named != nil && !os.SameFile(open, named) {
			_ = f.Close()
			f, err = os.Open(s.cfg.LogFile)
		}
	}
	return nil // the answer has begun
}

// tailOf returns the last n lines of a text; all of it if n is negative.
func tailOf(text []byte, n int64) []byte {
	from := len(text)
	for ; n != 0 && from > 0; n-- {
		from = bytes.LastIndexByte(text[:from-1], '\n') + 1
	}
	return text[from:]
}
