package imagecopy

import (
	"bufio"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
)

const (
	// pushRepository is the only repository of the loopback registry.
	pushRepository = "meshswarm/new-layers"
	pathRepository = "/v2/" + pushRepository
	pathUploads    = pathRepository + "/blobs/uploads/"
)

// loopbackRegistry is a short-lived registry that receives the pushes of one image from this node's Docker, which is
// the only way to read single layers from it. It implements the part of the OCI distribution specification that Docker
// needs for that, and serves no content. It identifies each upload by hashing it.
type loopbackRegistry struct {
	token string
	id    string
	// wanted are the diffIDs of the layers to keep.
	wanted []string
	// reached is set by the first request with the token.
	reached atomic.Bool

	// mu is held for a whole request. So Docker compresses one layer at a time, and leaves the other cores to tasks.
	mu       sync.Mutex
	saved    *savedImage
	contents contents
	// claims reports whether the registry claims to have a layer, which Docker then does not read.
	claims func(digest string) bool
	// uploaded are the digests of Docker's uploads, and listed those in its manifest, the lowest layer first.
	uploaded, listed []string
}

func (g *loopbackRegistry) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("HEAD "+pathRepository+"/blobs/{digest}", g.serveStat)
	mux.HandleFunc("POST "+pathUploads, func(w http.ResponseWriter, _ *http.Request) { acceptUpload(w, 0) })
	mux.HandleFunc("PATCH "+pathUploads, g.serveUpload)
	mux.HandleFunc("PUT "+pathUploads, g.serveCommit)
	mux.HandleFunc("PUT "+pathRepository+"/manifests/{tag}", g.serveManifest)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+g.token)) != 1 {
			w.Header().Set("WWW-Authenticate", `Bearer realm="meshswarm"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		g.reached.Store(true)
		g.mu.Lock()
		defer g.mu.Unlock()
		mux.ServeHTTP(w, r)
	})
}

func (g *loopbackRegistry) serveStat(w http.ResponseWriter, r *http.Request) {
	digest := r.PathValue("digest")
	isClaimed := digest != g.id && g.claims(digest)
	if !isClaimed && !slices.Contains(g.uploaded, digest) {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Length", "1") // Docker only copies it to the manifest
}

// acceptUpload acknowledges the bytes of an upload. If any of the image's configuration seem to be missing, Docker ends
// the push before it sends the manifest.
func acceptUpload(w http.ResponseWriter, received byteCount) {
	w.Header().Set("Location", pathUploads)
	w.Header().Set("Range", fmt.Sprintf("0-%d", max(received-1, 0)))
	w.WriteHeader(http.StatusAccepted)
}

// serveUpload always reads an upload to its end. Otherwise Docker would record a wrong digest for the layer, or retry.
func (g *loopbackRegistry) serveUpload(w http.ResponseWriter, r *http.Request) {
	var received byteCount
	body := io.TeeReader(r.Body, &received)
	_ = g.keep(bufio.NewReader(body)) // finish notices what is missing
	_, _ = io.Copy(io.Discard, body)
	acceptUpload(w, received)
}

// byteCount counts the bytes that are written to it.
type byteCount int64

func (c *byteCount) Write(b []byte) (int, error) {
	*c += byteCount(len(b))
	return len(b), nil
}

// keep stores an upload if it is the image's configuration or a wanted layer.
func (g *loopbackRegistry) keep(upload *bufio.Reader) error {
	if first, _ := upload.Peek(1); string(first) == "{" {
		config, err := io.ReadAll(io.LimitReader(upload, maxDocument))
		if digestOf(config) == g.id {
			g.contents.Documents = [][]byte{config}
		}
		return err
	}
	if len(g.wanted) == 0 {
		return nil
	}
	archive, err := gzip.NewReader(upload)
	if err != nil {
		return err
	}
	diffID, size, err := g.saved.store(archive)
	if err == nil && slices.Contains(g.wanted, diffID) {
		g.contents.Sizes[diffID] = size
	}
	return err
}

func (g *loopbackRegistry) serveCommit(w http.ResponseWriter, r *http.Request) {
	g.uploaded = append(g.uploaded, r.URL.Query().Get("digest"))
	w.WriteHeader(http.StatusCreated)
}

// serveManifest reads the manifest and refuses it. After a successful push, Docker would list a registry's digest for
// the image, and nodes would try to pull it.
func (g *loopbackRegistry) serveManifest(w http.ResponseWriter, r *http.Request) {
	var m document
	err := json.NewDecoder(io.LimitReader(r.Body, maxDocument)).Decode(&m)
	if err == nil && m.Config.Digest == g.id {
		g.listed = nil
		for _, l := range m.Layers {
			g.listed = append(g.listed, l.Digest)
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusForbidden)
	_, _ = io.WriteString(w,
		`{"errors":[{"code":"DENIED","message":"meshswarm only reads the new layers; this error is expected"}]}`)
}

// claimOnlyUnneeded prepares a second push, and reports whether it is needed. In the first push the registry claims to
// have every layer, so Docker may skip a wanted layer that it has pushed or pulled before. Only the manifest of that
// push shows which digest belongs to which layer.
func (g *loopbackRegistry) claimOnlyUnneeded(diffIDs []string) (needsPush bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.listed) != len(diffIDs) {
		return false
	}
	var unneeded []string
	for i, diffID := range diffIDs {
		if _, arrived := g.contents.Sizes[diffID]; arrived || !slices.Contains(g.wanted, diffID) {
			unneeded = append(unneeded, g.listed[i])
		}
	}
	g.claims = func(digest string) bool { return slices.Contains(unneeded, digest) }
	return len(unneeded) < len(diffIDs)
}

// finish returns the image's outline, and whether all wanted layers have arrived. The other layers have the size 0.
func (g *loopbackRegistry) finish(diffIDs []string) (_ *outline, complete bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, diffID := range diffIDs {
		if !slices.Contains(g.wanted, diffID) {
			g.contents.Sizes[diffID] = 0
		}
	}
	g.wanted = nil // a late upload must not change saved
	o, err := outlineOf(g.id, g.contents)
	return o, err == nil
}
