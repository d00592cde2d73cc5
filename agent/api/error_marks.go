package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Docker's client library keeps only the text of a node's error, and drops the reason.Header. A caller that needs the
// marks therefore makes its requests with the context of CollectErrors, on a client that has passed KeepErrorMarks.

// ErrorMarks has the errors with which nodes have answered the requests of a context. It is safe for concurrent use.
type ErrorMarks struct {
	mu       sync.Mutex
	messages []reason.Message
}

type errorMarksKey struct{}

// CollectErrors returns a context for a few requests, and what will have their errors.
func CollectErrors(ctx context.Context) (context.Context, *ErrorMarks) {
	marks := &ErrorMarks{}
	return context.WithValue(ctx, errorMarksKey{}, marks), marks
}

// Message returns the node's message that an error repeats, without the words that callers have added. For an error
// that is no node's answer, it returns reason.FromError(err).
func (e *ErrorMarks) Message(err error) reason.Message {
	if answer, ok := errors.AsType[*Error](err); ok && answer.Message != "" {
		return answer.Marked
	}
	text := reason.FromError(err)
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, m := range e.messages {
		if strings.Contains(text.String(), m.String()) {
			return m
		}
	}
	return text
}

// readError returns the error in the body of a response, and adds it to the context's ErrorMarks, if there are any.
func readError(ctx context.Context, header http.Header, body []byte) reason.Message {
	var failure struct{ Message string }
	_ = json.NewDecoder(bytes.NewReader(body)).Decode(&failure) // then the status has to do
	m := reason.FromHeader(header, failure.Message)
	if marks, ok := ctx.Value(errorMarksKey{}).(*ErrorMarks); ok && !m.Empty() {
		marks.mu.Lock()
		defer marks.mu.Unlock()
		marks.messages = append(marks.messages, m)
	}
	return m
}

// KeepErrorMarks makes a client of Docker's serve CollectErrors. Call it before the first request, but not as an option
// of the client's constructor, which needs the bare transport.
func KeepErrorMarks(node *client.Client) error {
	c := node.HTTPClient()
	c.Transport = markingTransport{c.Transport}
	return client.WithHTTPClient(c)(node)
}

type markingTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper. It leaves the response as it is.
func (t markingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err != nil || response.StatusCode < http.StatusBadRequest || r.Context().Value(errorMarksKey{}) == nil {
		return response, err
	}
	start, _ := io.ReadAll(io.LimitReader(response.Body, maxError)) // the caller meets that error, too
	readError(r.Context(), response.Header, start)
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), response.Body), response.Body}
	return response, nil
}
