package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"
)

// A command is written as one request after another. To save round trips, it first names the reads that it expects to
// make. They are sent together, and each later request that is the same gets that response. So the order of a command's
// checks and errors stays as it is written, and a wrong guess costs only a request.

const (
	// maxReadsAhead limits the reads in progress. It is well below a manager's limit for one user.
	maxReadsAhead = 32
	// maxReadAge is how long reads stay valid, in case the command is busy or waits for its user in between.
	maxReadAge = 10 * time.Second
)

// Read makes requests that change nothing and whose responses are not streams. It drops their results.
type Read func(context.Context)

// Reading returns the Read for a call without arguments, such as a client's Info.
func Reading[T any](call func(context.Context) (T, error)) Read {
	return func(ctx context.Context) { _, _ = call(ctx) }
}

// ReadingWith returns the Read for a call with one argument, such as a client's ServiceList.
func ReadingWith[A, T any](call func(context.Context, A) (T, error), argument A) Read {
	return func(ctx context.Context) { _, _ = call(ctx, argument) }
}

// WithReadAhead returns a context whose requests get the responses from ReadAhead, until one of them may change
// something. So do not use it to poll what was read ahead. stop ends the reads that are left, and waits for them. If
// ctx is such a context already, the result is ctx, and stop does nothing.
func WithReadAhead(ctx context.Context) (_ context.Context, stop func()) {
	if ctx.Value(readerKey{}) != nil {
		return ctx, func() {}
	}

	r := &reader{slots: make(chan struct{}, maxReadsAhead), stopped: make(chan struct{})}
	return context.WithValue(ctx, readerKey{}, r), func() {
		close(r.stopped)
		r.running.Wait()
		r.forget()
	}
}

// ReadAhead starts reads, and returns without waiting for their responses. It does nothing unless ctx is from
// WithReadAhead, and the node has passed MarkRemote. No change may be in progress.
func ReadAhead(ctx context.Context, node *client.Client, reads ...Read) {
	r, _ := ctx.Value(readerKey{}).(*reader)
	if r == nil || remoteOf(node) == nil {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	r.running.Go(func() {
		<-r.stopped
		cancel()
	})

	// Each read has to register its first request before the caller makes the same one.
	var starting sync.WaitGroup
	for _, read := range reads {
		starting.Add(1)
		e := &earlyRead{known: r.responses(), started: sync.OnceFunc(starting.Done)}
		r.running.Go(func() {
			defer e.started()
			read(context.WithValue(ctx, earlyReadKey{}, e))
		})
	}
	starting.Wait()
}

type (
	readerKey    struct{}
	earlyReadKey struct{}
	onlyReadsKey struct{}
)

// onlyReading returns the context for a request that changes nothing, although its method is POST.
func onlyReading(ctx context.Context) context.Context {
	return context.WithValue(ctx, onlyReadsKey{}, true)
}

// reader is the state of a context from WithReadAhead.
type reader struct {
	slots   chan struct{}
	stopped chan struct{}
	running sync.WaitGroup

	mu sync.Mutex
	// known has an *earlyResponse for each requestKey. A change replaces it, so that older reads add nothing to it.
	known *sync.Map
	since time.Time
}

func (r *reader) responses() *sync.Map {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.known == nil || time.Since(r.since) > maxReadAge {
		r.known, r.since = new(sync.Map), time.Now()
	}
	return r.known
}

func (r *reader) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.known = nil
}

// ForgetReads drops what was read ahead. Requests that may change something do that by themselves.
func ForgetReads(ctx context.Context) {
	if r, ok := ctx.Value(readerKey{}).(*reader); ok {
		r.forget()
	}
}

// earlyRead is a Read in progress.
type earlyRead struct {
	known   *sync.Map
	started func()
}

// requestKey has all that a read's response depends on.
type requestKey struct {
	transport          *remoteTransport
	method, url, login string
	body               [sha256.Size]byte
}

func (t *remoteTransport) keyOf(request *http.Request) (requestKey, error) {
	key := requestKey{
		transport: t, method: request.Method, url: request.URL.String(), login: request.Header.Get(registry.AuthHeader),
	}
	if request.GetBody == nil {
		return key, nil
	}

	body, err := request.GetBody()
	if err != nil {
		return key, err
	}
	data, err := io.ReadAll(body)
	key.body = sha256.Sum256(data)
	return key, err
}

// RoundTrip implements http.RoundTripper.
func (t *remoteTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx := request.Context()
	r, _ := ctx.Value(readerKey{}).(*reader)
	if r == nil {
		return t.next.RoundTrip(request)
	}

	reads := request.Method == http.MethodGet || request.Method == http.MethodHead || ctx.Value(onlyReadsKey{}) != nil
	if !reads {
		r.forget()
		return t.next.RoundTrip(request)
	}

	key, err := t.keyOf(request)
	if err != nil {
		return nil, err
	}
	if e, isEarly := ctx.Value(earlyReadKey{}).(*earlyRead); isEarly {
		entry, isRepeated := e.known.LoadOrStore(key, &earlyResponse{done: make(chan struct{})})
		e.started()
		early := entry.(*earlyResponse)
		if !isRepeated {
			early.fetch(t.next, request, r.slots)
		}
		return early.await(request)
	}

	known := r.responses()
	entry, isKnown := known.Load(key)
	if !isKnown {
		return t.next.RoundTrip(request)
	}
	response, err := entry.(*earlyResponse).await(request)
	if err != nil || response.StatusCode >= http.StatusInternalServerError {
		known.Delete(key) // the caller may try again
	}
	return response, err
}

// earlyResponse is the outcome of a request that was sent ahead. Its fields may be read when done is closed.
type earlyResponse struct {
	done     chan struct{}
	response *http.Response
	body     []byte
	err      error
}

func (e *earlyResponse) fetch(via http.RoundTripper, request *http.Request, slots chan struct{}) {
	defer close(e.done)
	slots <- struct{}{}
	defer func() { <-slots }()

	e.response, e.err = via.RoundTrip(request)
	if e.err != nil {
		return
	}
	defer e.response.Body.Close()
	e.body, e.err = io.ReadAll(e.response.Body)
}

// await returns a copy of the response.
func (e *earlyResponse) await(request *http.Request) (*http.Response, error) {
	select {
	case <-e.done:
	case <-request.Context().Done():
		return nil, request.Context().Err()
	}
	if e.err != nil {
		return nil, e.err
	}

	response := *e.response
	response.Request = request
	response.Header = e.response.Header.Clone()
	response.Body = io.NopCloser(bytes.NewReader(e.body))
	return &response, nil
}
