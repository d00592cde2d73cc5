package web

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// watchedFrom is the length in bytes from which a body counts as an upload.
const watchedFrom = 32 << 10

// body is a request's body. It stays open when a task cannot be dialled, and fails when the client stalls.
type body struct {
	from  io.ReadCloser
	http1 bool
	stall time.Duration // 0: it may pause for any time

	begun, ended, broken, stalled, closed atomic.Bool
	// reader is held during Read.
	reader sync.Mutex

	cancel context.CancelCauseFunc // ends the request to the task

	// conn is set for HTTP/2, where the connection charges the body's buffered bytes to the memory budget. If the
	// budget is exhausted, it ends the whole request with refuse.
	conn    *conn
	refuse  context.CancelCauseFunc
	arrived interface{ Len() int } // the bytes that wait for Read

	mu sync.Mutex
	// control is nil once the handler has returned. A transport may read after that.
	control *http.ResponseController
}

// limitBody sets e.body, if the request has one.
func (e *exchange) limitBody() {
	if e.in.ContentLength == 0 {
		return
	}
	e.body = &body{
		from: e.in.Body, http1: e.in.ProtoMajor == 1, stall: e.server.limits.stall,
		control: http.NewResponseController(e.ResponseWriter),
	}
	if e.body.http1 {
		_ = e.body.control.EnableFullDuplex()            // a task may answer while it reads
		e.body.setDeadline(time.Now().Add(e.body.stall)) // net/http reads some of a body that nobody wants
	} else {
		ctx, refuse := context.WithCancelCause(e.in.Context())
		e.in = e.in.WithContext(ctx)
		e.body.conn, e.body.refuse = e.conn, refuse
		e.body.arrived = arrivedOf(e.body.from)
		e.conn.addUpload(e.body)
	}
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	if b.ended.Load() {
		return 0, io.EOF
	}
	b.reader.Lock()
	defer b.reader.Unlock()
	b.begun.Store(true)
	if b.stall > 0 {
		if !b.setDeadline(time.Now().Add(b.stall)) {
			return 0, http.ErrBodyReadAfterClose
		}
		if !b.http1 { // in HTTP/2 the deadline would also expire while the task is slow
			defer b.setDeadline(time.Time{})
		}
	}
	p = p[:min(len(p), copyBuffer)] // the transport of HTTP/2 would fill up to 512 KiB
	n, err := b.from.Read(p)
	if b.conn != nil {
		b.conn.noteUploads(n)
	}
	b.ended.Store(err == io.EOF)
	b.broken.Store(err != nil && err != io.EOF && !b.closed.Load())
	b.stalled.Store(errors.Is(err, os.ErrDeadlineExceeded))
	return n, err
}

// Close implements io.Closer. It interrupts a pending Read, which the HTTP/2 transport waits for before it reports that
// a task has failed. For a client of HTTP/1 it does nothing, because closing would cost the client's connection.
func (b *body) Close() error {
	if b.http1 || !b.begun.Load() {
		return nil
	}
	b.closed.Store(true)
	return b.from.Close()
}

// setDeadline sets the read deadline, and reports whether it could, which is only while the handler runs.
func (b *body) setDeadline(t time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.control != nil {
		_ = b.control.SetReadDeadline(t)
	}
	return b.control != nil
}

// release detaches the body from its handler, which is about to return, and interrupts a pending Read of HTTP/1.
func (b *body) release() {
	b.mu.Lock()
	control := b.control
	b.control = nil
	b.mu.Unlock()
	if b.conn != nil {
		b.conn.removeUpload(b)
	}
	// If net/http had to end a Read itself, it would clear the deadline, and then wait for the rest of the body.
	if b.http1 && b.begun.Load() && !b.ended.Load() {
		_ = control.SetReadDeadline(time.Unix(1, 0))
		b.reader.Lock()
		defer b.reader.Unlock()
		_ = control.SetReadDeadline(time.Now().Add(b.stall))
	}
}
