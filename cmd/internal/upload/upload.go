// Package upload sends a build context or a project's files to a node, as the body of a request of Docker's API. To a
// node on another machine, it sends only what has changed since the last time (agent/api/delta).
package upload

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/delta"
)

// Request sends a body to the node, and reads the whole response.
type Request func(body io.Reader) error

// Plan says in which form an archive goes to a node. With the zero value, it goes as it is.
type Plan struct {
	// IsDelta is set if the node takes a delta.
	IsDelta bool

	key  delta.Key
	base delta.Index
}

// IsLocal reports whether a node is reached at a socket of this machine, where sending costs less than any saving.
func IsLocal(node *client.Client) bool { return strings.HasPrefix(node.DaemonHost(), "unix://") }

// NewPlan asks a node what it has of an archive, whose files have size bytes. Any failure only means that the archive
// goes as it is: the upload itself reports a node that cannot be reached.
func NewPlan(ctx context.Context, node *client.Client, key delta.Key, size int64) Plan {
	const maxFiles = delta.MaxSize / 2 // the rest is for headers
	if IsLocal(node) || size > maxFiles {
		return Plan{}
	}

	base, err := api.New(node).UploadIndex(ctx, key)
	return Plan{IsDelta: err == nil, key: key, base: base}
}

// Send sends an archive with a request, and returns the errors of both. If the node has lost its base meanwhile, it has
// done nothing yet, and Send writes the archive a second time.
func (p Plan) Send(archive delta.Archive, request Request) (refused, unwritten error) {
	if !p.IsDelta {
		return stream(archive.Write, request)
	}

	encode := func(w io.Writer) error { return delta.Encode(w, p.key, archive, p.base) }
	refused, unwritten = stream(encode, request)
	if errdefs.IsConflict(refused) && unwritten == nil && len(p.base) > 0 {
		p.base = nil
		return p.Send(archive, request)
	}
	return refused, unwritten
}

// stream makes what write writes the body of a request.
func stream(write func(io.Writer) error, request Request) (refused, unwritten error) {
	r, w := io.Pipe()
	var writing errgroup.Group
	writing.Go(func() error {
		err := write(w)
		w.CloseWithError(err)
		return err
	})

	refused = request(r)
	r.Close()
	if err := writing.Wait(); !errors.Is(err, io.ErrClosedPipe) {
		return refused, err
	}
	return refused, nil
}

// Counter is a writer that only counts bytes, to measure an archive.
type Counter int64

// Write implements io.Writer.
func (c *Counter) Write(p []byte) (int, error) {
	*c += Counter(len(p))
	return len(p), nil
}
