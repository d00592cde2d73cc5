package site

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

var errTimeout = errors.New("the task has not begun to answer within the site's timeout")

// timeLimit ends a request whose task neither takes more of the body nor begins its response. The time in which the
// body waits for the client does not count.
type timeLimit struct {
	io.ReadCloser // the body
	limit         time.Duration

	mu             sync.Mutex
	timer          *time.Timer
	ended, expired bool
}

// withTimeLimit returns a request that ends with the limit. It may be used until the context of r ends.
func withTimeLimit(r *http.Request, limit time.Duration) (*http.Request, *timeLimit) {
	ctx, cancel := context.WithCancelCause(r.Context())
	l := &timeLimit{ReadCloser: r.Body, limit: limit}
	l.timer = time.AfterFunc(limit, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !l.ended {
			l.expired = true
			cancel(errTimeout)
		}
	})
	r = r.WithContext(ctx)
	if r.Body != nil {
		r.Body = l
	}
	return r, l
}

// Read implements io.Reader.
func (l *timeLimit) Read(p []byte) (int, error) {
	l.timer.Stop()
	n, err := l.ReadCloser.Read(p)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.ended {
		l.timer.Reset(l.limit)
	}
	return n, err
}

// end stops the limit, and reports whether it has expired.
func (l *timeLimit) end() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer.Stop()
	l.ended = true
	return l.expired
}
