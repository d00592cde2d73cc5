package imagestore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Client asks registries for manifests and indexes. It keeps the latest ones in memory, because registries count each
// download of one as a pull. Its methods may be called concurrently.
type Client struct {
	log *slog.Logger

	mu        sync.Mutex
	manifests map[digest.Digest][]byte
	order     []digest.Digest // the oldest first
	size      int             // at most maxDocument bytes
}

// NewClient returns a client for a node without a Store.
func NewClient(log *slog.Logger) *Client {
	return &Client{log: log, manifests: map[digest.Digest][]byte{}}
}

func (c *Client) manifest(d digest.Digest) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.manifests[d]
}

func (c *Client) keep(data []byte) {
	d := digest.FromBytes(data)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.manifests[d] != nil {
		return
	}
	c.manifests[d] = data
	c.order = append(c.order, d)
	c.size += len(data)
	for ; c.size > maxDocument; c.order = c.order[1:] {
		c.size -= len(c.manifests[c.order[0]])
		delete(c.manifests, c.order[0])
	}
}

// Distribution is Client.Distribution, with the manifests that the store's pulls have got.
func (s *Store) Distribution(
	ctx context.Context, ref reference.Named, o PullOptions,
) (registry.DistributionInspect, error) {
	return s.client.Distribution(ctx, ref, o)
}

// Distribution returns what a registry has under a name, and for which platforms, without pulling it. A registry at its
// limit of pulls may only tell the digest; then the result has no platforms.
//
// The error is ErrResourceExhausted or ErrUnavailable if the registry is too busy or leaves a request unanswered,
// ErrUnauthenticated if it refuses the login as such, and ErrPermissionDenied or ErrNotFound if it has no such image
// for this user.
func (c *Client) Distribution(
	ctx context.Context, ref reference.Named, o PullOptions,
) (registry.DistributionInspect, error) {
	ref = exact(ref)
	// A connection counts only after the TLS handshake, which is where firewalls cut it.
	var waiting atomic.Bool
	ctx, cancel := context.WithTimeout(ctx, describeTime)
	defer cancel()
	out, err := c.describe(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { waiting.Store(false) },
		GotConn:              func(httptrace.GotConnInfo) { waiting.Store(true) },
		GotFirstResponseByte: func() { waiting.Store(false) },
	}), ref, o)
	if unread, ok := errors.AsType[*unreadError](err); ok {
		out.Descriptor.Digest = unread.digest
	}
	host := reference.Domain(ref)
	unanswered := err != nil && statusOf(err) == 0
	switch {
	case busy(statusOf(err)) && out.Descriptor.Digest != "":
		return out, nil
	case denied(err) && authenticator(o.Auth) != authn.Anonymous && denied(login(ctx, host, o)):
		return out, errdefs.ErrUnauthenticated.WithMessage(fmt.Sprintf("%s refuses the login: %v", host, err))
	case busy(statusOf(err)) && statusOf(err) != http.StatusTooManyRequests:
		return out, errdefs.ErrUnavailable.WithMessage(err.Error())
	case unanswered && (waiting.Load() || errors.Is(err, io.ErrUnexpectedEOF)):
		tries := strings.Split(err.Error(), "; ") // with TLS, and then without if the registry is insecure
		return out, errdefs.ErrUnavailable.WithMessage(
			host + " accepts the connection, but breaks it off or does not answer: " + tries[len(tries)-1])
	}
	return out, explain(err, ref)
}

func (c *Client) describe(
	ctx context.Context, ref reference.Named, o PullOptions,
) (out registry.DistributionInspect, err error) {
	const brief = true
	repo, data, err := c.resolve(ctx, ref, o, brief)
	if err != nil {
		return out, err
	}
	defer repo.idle()
	var m manifestOrIndex
	if err := json.Unmarshal(data, &m); err != nil {
		return out, fmt.Errorf("read the manifest: %w", err)
	}
	out.Descriptor = ocispec.Descriptor{
		MediaType: m.MediaType, Digest: digest.FromBytes(data), Size: int64(len(data)),
	}
	for _, d := range m.Manifests {
		if d.Platform != nil {
			out.Platforms = append(out.Platforms, *d.Platform)
		}
	}
	if len(m.Manifests) > 0 {
		return out, nil
	}
	if valid(m.Config.Digest) != nil {
		return out, checkManifest(m.Manifest)
	}
	if m.Config.Size > maxDocument {
		return out, errors.New("the image's configuration is too large")
	}
	config := c.manifest(m.Config.Digest)
	if config == nil {
		var download bytes.Buffer
		if err := repo.blob(ctx, m.Config, &download, func(int) {}); err != nil {
			return out, err
		}
		config = download.Bytes()
		c.keep(config)
	}
	var p ocispec.Platform
	if err := json.Unmarshal(config, &p); err != nil {
		return out, fmt.Errorf("read the image's configuration: %w", err)
	}
	out.Platforms = []ocispec.Platform{p}
	return out, nil
}
