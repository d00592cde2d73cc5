package site

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
)

// admitBody applies the site's max-body, and answers if the request declares a larger body. A body without a length is
// passed on until it exceeds the limit. Then the request to the task breaks off, so it never looks complete there.
func (e *exchange) admitBody() bool {
	limit := e.site.MaxBody
	switch {
	case limit == 0:
	case e.in.ContentLength > limit:
		e.refuseBody()
		return false
	case e.in.ContentLength < 0:
		e.body.from = &cappedBody{ReadCloser: http.MaxBytesReader(nil, e.body.from, limit)}
	}
	return true
}

// refuseBody answers with status 413. In HTTP/2 the answer is a single frame, without a text: curl ends its upload as
// soon as it has the status, and the stream is then reset before a text could follow.
func (e *exchange) refuseBody() {
	if e.in.ProtoMajor == 2 {
		e.text(http.StatusRequestEntityTooLarge, "")
	} else {
		e.page(http.StatusRequestEntityTooLarge)
	}
}

// cappedBody is a result of http.MaxBytesReader. It records its failure, which the transports do not pass on.
type cappedBody struct {
	io.ReadCloser
	exceeded atomic.Bool
}

// Read implements io.Reader.
func (b *cappedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		b.exceeded.Store(true)
	}
	return n, err
}

// bodyTooLarge reports whether the request's body has grown beyond the site's max-body.
func (e *exchange) bodyTooLarge() bool {
	if e.body == nil {
		return false
	}
	capped, ok := e.body.from.(*cappedBody)
	return ok && capped.exceeded.Load()
}
