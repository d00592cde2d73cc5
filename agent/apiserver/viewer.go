package apiserver

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/docker/docker/api/types"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// viewerTimeout is how long a viewer may take to send a request's body, and to read an answer that is no stream.
	viewerTimeout = time.Minute
	// maxViewerAnswer limits what is held in memory to be reduced: the list of 100,000 tasks fits.
	maxViewerAnswer = 256 << 20
)

// serveViewer serves a request with a viewer's rights, or returns why it is refused. answers is a semaphore that limits
// how many of the user's answers are in memory.
func (p *usersServer) serveViewer(
	w http.ResponseWriter, r *http.Request, who access.Rights, route, rest string, answers chan struct{},
) error {
	rc := http.NewResponseController(w)
	_ = rc.SetReadDeadline(time.Now().Add(viewerTimeout))
	rule, err := access.Admit(who, r, route, rest)
	if err != nil {
		return apierr.Forbidden("%w", err)
	}
	_ = rc.SetReadDeadline(time.Time{})
	if !rule.Stream {
		select {
		case answers <- struct{}{}:
			defer func() { <-answers }()
		case <-r.Context().Done():
			return apierr.Unavailable("the request has ended")
		}
	}
	r.Header.Del("Accept-Encoding")
	r.Header.Set("User-Agent", r.UserAgent()+" "+reason.UserAgentToken) // the rule needs the marks of messages
	if strings.HasSuffix(route, "/logs") {
		r.URL.RawQuery += "&" + control.BareLogs + "=1"
	}
	out := &viewerWriter{w: w, rule: rule}
	p.serveSocket(out, r)
	if !rule.Stream {
		_ = rc.SetWriteDeadline(time.Now().Add(viewerTimeout))
	}
	out.finish()
	return nil
}

// viewerWriter filters a response down to what a rule lets a viewer see. It has no Unwrap, so nothing can bypass it.
type viewerWriter struct {
	w    http.ResponseWriter
	rule *access.Rule
	code int
	// held is what has not been passed on: the answer so far, or the beginning of a stream's line.
	held []byte
	// broken is set when the answer cannot be reduced.
	broken bool
}

var errNotReduced = errors.New("the answer cannot be reduced to what a viewer gets")

func (v *viewerWriter) Header() http.Header { return v.w.Header() }

// passing reports whether the response is passed on while it is written.
func (v *viewerWriter) passing() bool {
	succeeded := v.code >= 200 && v.code < 300
	return succeeded && (v.rule.Whole() || v.rule.Stream)
}

func (v *viewerWriter) WriteHeader(code int) {
	if v.code != 0 || code < 200 {
		return
	}
	v.code = code
	if !v.passing() || !v.rule.Whole() {
		v.Header().Del("Content-Length")
	}
	if v.passing() {
		v.w.WriteHeader(code)
	}
}

func (v *viewerWriter) Write(b []byte) (int, error) {
	v.WriteHeader(http.StatusOK)
	if v.passing() && v.rule.Whole() {
		return v.w.Write(b)
	}
	v.broken = v.broken || len(v.held)+len(b) > maxViewerAnswer
	if v.broken {
		return 0, errNotReduced
	}
	v.held = append(v.held, b...)
	for v.passing() {
		line, rest, whole := bytes.Cut(v.held, []byte("\n"))
		if !whole {
			break
		}
		v.held = rest
		if err := v.passLine(line); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (v *viewerWriter) passLine(line []byte) error {
	if len(bytes.TrimSpace(line)) == 0 {
		return nil
	}
	line, err := v.rule.Reduce(line)
	v.broken = err != nil
	if v.broken {
		return errNotReduced
	}
	_, err = v.w.Write(line)
	return err
}

// Flush is for streams.
func (v *viewerWriter) Flush() {
	if v.rule.Stream {
		v.WriteHeader(http.StatusOK)
	}
	if v.passing() {
		_ = http.NewResponseController(v.w).Flush()
	}
}

// Hijack is for execs.
func (v *viewerWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !v.rule.Whole() {
		return nil, nil, http.ErrNotSupported
	}
	v.code = http.StatusSwitchingProtocols
	return http.NewResponseController(v.w).Hijack()
}

// finish filters and sends the buffered rest of the response. It must be called after the handler has returned.
func (v *viewerWriter) finish() {
	switch {
	case v.code == http.StatusSwitchingProtocols, v.passing() && v.broken:
		return
	case v.passing():
		_ = v.passLine(v.held)
		return
	}
	code, body, err := v.code, []byte(nil), errNotReduced
	if code < 300 && !v.broken {
		body, err = v.rule.Reduce(v.held)
	}
	if err != nil {
		var failure types.ErrorResponse
		if code < 400 {
			code = http.StatusInternalServerError
		} else {
			_ = json.Unmarshal(v.held, &failure)
		}
		whole := reason.FromHeader(v.Header(), failure.Message)
		failure.Message = v.rule.ErrorMessage(whole)
		if cmp.Or(failure.Message, access.Hidden) == access.Hidden {
			failure.Message = strings.ToLower(http.StatusText(code)) + " " + access.Hidden
		}
		reason.SetHeader(v.Header(), whole.Reworded(reason.Public(failure.Message))) // without the private digest
		body, _ = json.Marshal(failure)
	}
	v.Header().Set("Content-Type", "application/json")
	v.w.WriteHeader(code)
	_, _ = v.w.Write(body)
}
