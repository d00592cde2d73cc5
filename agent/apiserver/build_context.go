package apiserver

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxKeyNotes limits the notes on the keys in one build's context.
const maxKeyNotes = 10

// proxyBuild passes a build to an engine, without the keys of swarms in its context. Docker's clients send those
// like any other file. check, which may be nil, can refuse the Dockerfile.
func (e *engine) proxyBuild(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string, check func([]byte) error,
) error {
	if r.ContentLength == 0 {
		return e.proxy(ctx, w, r, vars)
	}

	query := r.URL.Query()
	out := &buildOutput{ResponseWriter: w, isQuiet: httputils.BoolValue(&http.Request{Form: query}, "q")}
	filter := keyfile.Context{
		LeftOut:    func(name string, key keyfile.Key) { out.note(key.LeftOutOfBuild(reason.Clip(name, 200))) },
		Check:      check,
		Dockerfile: cmp.Or(query.Get("dockerfile"), "Dockerfile"),
	}

	filtered := r.WithContext(r.Context())
	endAtLength(filtered)
	sent := filtered.Body
	body, sink := io.Pipe()
	defer body.Close()
	go func() { // it ends with the request, whose body the server closes
		buffered := bufio.NewWriterSize(sink, 64<<10)
		err := filter.Copy(buffered, sent)
		if errors.Is(err, keyfile.ErrRefused) || errors.Is(err, errProxyInHistory) {
			out.refuse(err)
			_, _ = io.Copy(io.Discard, sent) // a client that is still sending would not read the refusal
		}
		if err == nil {
			err = buffered.Flush()
		}
		sink.CloseWithError(err)
	}()

	filtered.Body = body
	filtered.ContentLength = -1
	return out.end(e.proxy(ctx, out, filtered, vars))
}

// buildOutput adds notes to the messages of a build, and replaces an engine's complaint about a context that was cut
// short by the reason for that.
type buildOutput struct {
	http.ResponseWriter
	isQuiet bool
	// status is 0 until the response has begun. isInMessage is set while a message is incomplete.
	status      int
	isInMessage bool

	mu      sync.Mutex
	notes   []string
	noted   int
	refusal error
}

func (b *buildOutput) note(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.noted++
	if !b.isQuiet && b.noted <= maxKeyNotes { // a quiet build prints only the image's ID
		b.notes = append(b.notes, text)
	}
}

func (b *buildOutput) refuse(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.refusal = err
}

// take returns the notes that are not written yet, and the refusal.
func (b *buildOutput) take() (notes []string, refusal error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	notes, b.notes = b.notes, nil
	return notes, b.refusal
}

// WriteHeader implements http.ResponseWriter.
func (b *buildOutput) WriteHeader(status int) {
	if status >= http.StatusOK {
		b.status = status
		b.Header().Del("Content-Length")
	}
	b.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (b *buildOutput) Write(p []byte) (int, error) {
	if b.status == http.StatusOK && !b.isInMessage {
		notes, refusal := b.take()
		// If the client has gone, the engine's output finds that out.
		for _, note := range notes {
			_ = json.NewEncoder(b.ResponseWriter).Encode(map[string]string{"stream": "Note: " + note + "\n"})
		}
		if refusal != nil {
			text := refusal.Error()
			message := map[string]any{"error": text, "errorDetail": map[string]string{"message": text}}
			_ = json.NewEncoder(b.ResponseWriter).Encode(message)
		}
	}

	b.isInMessage = !bytes.HasSuffix(p, []byte("\n"))
	return b.ResponseWriter.Write(p)
}

// end returns the error of the request. failure is the proxy's.
func (b *buildOutput) end(failure error) error {
	if _, refusal := b.take(); refusal != nil && b.status == 0 {
		return apierr.Invalid("%w", refusal)
	}
	return failure
}

// Unwrap is for http.ResponseController.
func (b *buildOutput) Unwrap() http.ResponseWriter { return b.ResponseWriter }
