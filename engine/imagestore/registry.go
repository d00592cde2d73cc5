package imagestore

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	dockerregistry "github.com/docker/docker/registry"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Docker Hub in the names of images, and the host that serves it.
const (
	dockerHub     = "docker.io"
	dockerHubHost = "registry-1.docker.io"
)

// How often a request is repeated at least when the registry breaks off or is busy. For a blob, tries that bring new
// bytes do not count.
const (
	maxSilentTries = 5
	maxTries       = 2
)

// Variables, because tests do not wait that long.
var (
	// retryDelay grows with each try without a new byte.
	retryDelay = 500 * time.Millisecond
	// patience is how long a request is repeated. A mirror, and a registry that is only asked what a name means, get
	// shortPatience: there is another source, or a deploy is waiting.
	patience      = time.Minute
	shortPatience = 5 * time.Second
	// describeTime ends Distribution before the API gives up on it, so that the reason arrives.
	describeTime = 55 * time.Second
	// silence is how long a registry may send nothing in the middle of a blob.
	silence = 30 * time.Second
	// storeTime is how long a registry may take to check and store what it has been sent.
	storeTime = 10 * time.Minute
)

// Media types of manifests. The last two are what registries call images from before 2016.
const (
	dockerList     = "application/vnd.docker.distribution.manifest.list.v2+json"
	dockerManifest = "application/vnd.docker.distribution.manifest.v2+json"
	dockerOld      = "application/vnd.docker.distribution.manifest.v1+json"
	dockerSigned   = "application/vnd.docker.distribution.manifest.v1+prettyjws"
)

var manifestTypes = strings.Join([]string{
	ocispec.MediaTypeImageIndex, ocispec.MediaTypeImageManifest, dockerList, dockerManifest,
}, ", ")

// repository is a repository in a registry, with a login there.
type repository struct {
	http *http.Client
	host string
	base string // URL
	idle func()
	// patience is how long requests are repeated.
	patience time.Duration
	known    *Client
	// others connect to the sources that come after this one, which are asked for whatever this one fails to deliver.
	others []func() (*repository, error)
}

// connect logs in at a registry for some scopes. The result has no repository's path yet.
func connect(ctx context.Context, from source, scopes ...string) (*repository, error) {
	ctx, cancel := patient(ctx, from.host)
	defer cancel()
	host, o := from.host, from.PullOptions
	if host == dockerHub || host == dockerregistry.IndexHostname {
		host = dockerHubHost
	}
	insecure := host != dockerHubHost && isInsecure(ctx, host, o.Insecure)
	tlsConfig := &tls.Config{InsecureSkipVerify: insecure} // the user's choice, or Docker's rule for this machine
	for _, certs := range o.Certs {
		dir := filepath.Join(certs, from.host)
		if _, err := os.ReadDir(dir); errors.Is(err, fs.ErrPermission) {
			continue // an account may not be allowed to read the machine's
		}
		if err := dockerregistry.ReadCertsDirectory(tlsConfig, dir); err != nil {
			return nil, fmt.Errorf("certificates for the registry %s: %w", host, err)
		}
	}
	base := http.DefaultTransport.(*http.Transport).Clone()
	base.TLSClientConfig = tlsConfig
	// Without pings, HTTP/2 would repeat each request on a connection that has gone silent.
	base.HTTP2 = &http.HTTP2Config{SendPingTimeout: silence / 3, PingTimeout: silence / 2}
	if !from.pushes { // send has its own limits
		base.ResponseHeaderTimeout = silence
	}
	if o.Proxy != nil {
		base.Proxy = func(r *http.Request) (*url.URL, error) { return o.Proxy.ProxyFunc()(r.URL) }
	}
	var options []name.Option
	if insecure {
		options = append(options, name.Insecure)
	}
	reg, err := name.NewRegistry(host, options...)
	if err != nil {
		return nil, invalid("%w", err)
	}
	tr := wire{RoundTripper: base, host: host, path: from.path, insecure: insecure, patience: patience}
	if from.brief {
		tr.patience = shortPatience
	}
	login, err := transport.NewWithContext(ctx, reg, authenticator(o.Auth), tr, scopes)
	if err != nil {
		base.CloseIdleConnections()
		if answer, ok := errors.AsType[*transport.Error](err); ok {
			err = answer // without the failed try of TLS at a registry that has none
		}
		return nil, because(ctx, err)
	}
	return &repository{
		http: &http.Client{Transport: login},
		host: host,
		base: "https://" + host + from.path + "/v2/", // login replaces the scheme where there is no TLS
		idle: base.CloseIdleConnections,

		patience: tr.patience,
		known:    from.known,
	}, nil
}

// patient returns a context with the time limit for all requests to a registry except the transfers of blobs.
func patient(ctx context.Context, host string) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, patience+4*silence, fmt.Errorf("the registry %s does not answer", host))
}

// Login checks whether a registry accepts a login. host is a name or an address, with or without a port.
func Login(ctx context.Context, host string, o PullOptions) error {
	err := login(ctx, host, o)
	if statusOf(err) == http.StatusUnauthorized {
		return errdefs.ErrUnauthenticated.WithMessage(
			"unauthorized: " + host + " does not accept this user and password")
	}
	return err
}

func login(ctx context.Context, host string, o PullOptions) error {
	ctx, cancel := patient(ctx, host)
	defer cancel()
	r, err := connect(ctx, source{host: host, PullOptions: o, brief: true})
	if err == nil {
		defer r.idle()
		var resp *http.Response
		if resp, err = r.get(ctx, "", nil); err == nil {
			return resp.Body.Close()
		}
	}
	return because(ctx, err)
}

// statusOf returns the status of the registry's answer in an error, or 0.
func statusOf(err error) int {
	if answer, ok := errors.AsType[*transport.Error](err); ok {
		return answer.StatusCode
	}
	return 0
}

func denied(err error) bool {
	return statusOf(err) == http.StatusUnauthorized || statusOf(err) == http.StatusForbidden
}

func authenticator(a registry.AuthConfig) authn.Authenticator {
	c := authn.AuthConfig{
		Username: a.Username, Password: a.Password, Auth: a.Auth, IdentityToken: a.IdentityToken,
		RegistryToken: a.RegistryToken,
	}
	if c == (authn.AuthConfig{}) {
		return authn.Anonymous
	}
	return authn.FromConfig(c)
}

// get sends a request, and returns the answer if it has the status 200 or 206.
func (r *repository) get(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.base+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := r.http.Do(req)
	if err != nil {
		return nil, err
	}
	if err := transport.CheckError(resp, http.StatusOK, http.StatusPartialContent); err != nil {
		resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// head returns the digest of a manifest or an index, or "". Registries do not count that as a pull.
func (r *repository) head(ctx context.Context, version string) digest.Digest {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, r.base+"/manifests/"+version, nil)
	if err != nil {
		return ""
	}
	req.Header.Set("Accept", manifestTypes)
	resp, err := r.http.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	d := digest.Digest(resp.Header.Get("Docker-Content-Digest"))
	if asked := digest.Digest(version); asked.Validate() == nil {
		d = asked
	}
	if resp.StatusCode != http.StatusOK || valid(d) != nil {
		return ""
	}
	return d
}

// ownManifest fetches a manifest or an index from this source alone, by its tag or digest. It sends a HEAD request even
// for a cached manifest, because the registry decides who may have the image.
func (r *repository) ownManifest(ctx context.Context, version string) ([]byte, error) {
	current := r.head(ctx, version)
	if data := r.known.manifest(current); data != nil {
		return data, nil
	}
	data, err := r.getManifest(ctx, version)
	if err == nil {
		r.known.keep(data)
	} else if current != "" && busy(statusOf(err)) {
		err = &unreadError{err, current}
	}
	return data, err
}

// unreadError: the registry has named the digest of a manifest, and is too busy to send it.
type unreadError struct {
	error
	digest digest.Digest
}

func (e *unreadError) Unwrap() error { return e.error }

func (r *repository) getManifest(ctx context.Context, version string) ([]byte, error) {
	pauses := newBackoff(r.patience, maxTries)
	resp, err := r.get(ctx, "/manifests/"+version, http.Header{"Accept": {manifestTypes}})
	for err != nil && broken(err) && pauses.again(ctx) {
		resp, err = r.get(ctx, "/manifests/"+version, http.Header{"Accept": {manifestTypes}})
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument+1))
	if err != nil {
		return nil, fmt.Errorf("read the manifest: %w", err)
	}
	if len(data) > maxDocument {
		return nil, fmt.Errorf("the manifest has more than %d bytes", maxDocument)
	}
	if kind := resp.Header.Get("Content-Type"); kind == dockerOld || kind == dockerSigned {
		return nil, errors.New("the image has a format from before 2016, which is not supported: push it again with " +
			"a newer engine")
	}
	if d := digest.Digest(version); d.Validate() == nil && digest.FromBytes(data) != d {
		return nil, fmt.Errorf("the registry sends another manifest than %s", version)
	}
	if !json.Valid(data) {
		return nil, errors.New("read the manifest: the registry sends something that is no JSON")
	}
	return data, nil
}

// rest copies a blob to w from a position on, and continues where the registry has broken off. It returns the position
// that it has reached.
func (r *repository) rest(
	ctx context.Context, d ocispec.Descriptor, at int64, w io.Writer, count func(int),
) (int64, error) {
	for pauses := newBackoff(r.patience, maxSilentTries); at < d.Size; {
		n, err := r.part(ctx, d, at, w, count)
		at += n
		if n > 0 {
			pauses = newBackoff(r.patience, maxSilentTries)
		}
		if at >= d.Size {
			break
		}
		_, isLocal := errors.AsType[*writeError](err)
		if isLocal || !broken(err) || !pauses.again(ctx) {
			return at, err
		}
	}
	return at, nil
}

// part makes one request for a blob from the offset at, copies what arrives to w, and returns the number of bytes
// copied.
func (r *repository) part(
	ctx context.Context, d ocispec.Descriptor, at int64, w io.Writer, count func(int),
) (int64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	quiet := time.AfterFunc(r.patience+2*silence, func() {
		cancel(fmt.Errorf("the registry has sent nothing for %v", silence))
	})
	defer quiet.Stop()
	header := http.Header{"Accept": {"*/*"}}
	if at > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-%d", at, d.Size-1))
	}
	resp, err := r.get(ctx, "/blobs/"+d.Digest.String(), header)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if at > 0 && resp.StatusCode != http.StatusPartialContent { // it sends everything again
		if _, err := io.CopyN(io.Discard, counter{resp.Body, func(int) { quiet.Reset(silence) }}, at); err != nil {
			return 0, noEOF(err)
		}
	}
	quiet.Reset(silence)
	n, err := io.Copy(localWriter{w}, io.LimitReader(counter{resp.Body, func(n int) {
		quiet.Reset(silence)
		count(n)
	}}, d.Size-at))
	if err == nil && at+n < d.Size {
		err = io.ErrUnexpectedEOF
	}
	return n, because(ctx, err)
}

// because returns the context's cause in place of a non-nil err if the context has ended, and else err.
func because(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// localWriter wraps write errors in writeError: they are this machine's, so repeating the request cannot help.
type localWriter struct{ w io.Writer }

type writeError struct{ error }

func (w localWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	if err != nil {
		err = &writeError{err}
	}
	return n, err
}

// broken reports whether a request failed without a complete answer, and is worth repeating. Requests that were
// answered with a busy status are repeated by wire.
func broken(err error) bool {
	if urlErr, ok := errors.AsType[*url.Error](err); ok && urlErr.Op == "parse" {
		return false
	}
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	return statusOf(err) == 0 && !badCertificate
}

// explain says what users can do about a registry's answer, in Docker's words, and adds the registry's.
func explain(err error, ref reference.Named) error {
	var answer *transport.Error
	if !errors.As(err, &answer) {
		return err
	}
	var details strings.Builder
	for _, d := range answer.Errors {
		details.WriteString(": " + cmp.Or(d.Message, string(d.Code)))
	}
	reason := details.String()

	switch code := answer.StatusCode; {
	case code == http.StatusNotFound && len(answer.Errors) > 0 &&
		answer.Errors[0].Code == transport.NameUnknownErrorCode:
		return errdefs.ErrNotFound.WithMessage("repository " + reference.FamiliarName(ref) + " not found" + reason)
	case code == http.StatusNotFound:
		return errdefs.ErrNotFound.WithMessage("manifest for " + reference.FamiliarString(ref) +
			" not found: manifest unknown" + strings.TrimPrefix(reason, ": manifest unknown"))
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		return errdefs.ErrPermissionDenied.WithMessage("pull access denied for " + reference.FamiliarName(ref) +
			", repository does not exist or may require 'docker login'" + cmp.Or(reason, ": "+answer.Error()))
	case code == http.StatusTooManyRequests:
		return errdefs.ErrResourceExhausted.WithMessage("toomanyrequests: the registry allows no more pulls now; a " +
			"login may raise its limit" + cmp.Or(reason, ": "+answer.Error()))
	}
	return err
}
