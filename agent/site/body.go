package site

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

// body is a request's body. It stays open when a task cannot be dialled, and fails when the client stalls.
type body struct {
	from  io.ReadCloser
	http1 bool
	stall time.Duration // 0: it may pause for any time

	begun   atomic.Bool // Read has been called
	ended   atomic.Bool // Read has returned io.EOF
	broken  atomic.Bool // the last Read failed, and not because of Close
	stalled atomic.Bool // the last Read timed out
	closed  atomic.Bool // Close has closed from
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
		_ = e.body.control.EnableFullDuplex() // a task may answer while it reads
		// net/http drains part of an unread body. The deadline keeps a stalled client from blocking that.
		e.body.setDeadline(time.Now().Add(e.body.stall))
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
	// Interrupt a pending Read with a deadline in the past, wait for it to return, and set a normal deadline again. If
	// net/http interrupted the Read, it would clear the deadline, and could wait forever for the rest of the body.
	if b.http1 && b.begun.Load() && !b.ended.Load() {
		_ = control.SetReadDeadline(time.Unix(1, 0))
		b.reader.Lock()
		defer b.reader.Unlock()
		_ = control.SetReadDeadline(time.Now().Add(b.stall))
	}
}
