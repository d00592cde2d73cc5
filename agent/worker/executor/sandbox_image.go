package executor

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
)

// SandboxRepository is the name of the sandbox image; its tag is the hash of the executable in it.
const SandboxRepository = "meshswarm/sandbox"

const loadTimeout = 5 * time.Minute

// sandboxImage is the image made of the node's own executable.
type sandboxImage struct {
	api  *client.Client
	log  *slog.Logger
	path string

	mu     sync.Mutex // held while the image is loaded: one load at a time is enough
	ref    string
	digest string // of the layer's tar: the diff ID
	size   int64
	loaded bool // the engine has it, as far as the node knows
}

// ensure loads the sandbox image if the engine does not have it, and returns its reference. It does not
// check again later. Callers that find the image missing call lost.
func (s *sandboxImage) ensure(ctx context.Context) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ref == "" {
		if err := s.hash(); err != nil {
			return "", fmt.Errorf("read own executable for the sandbox image: %w", err)
		}
	}
	if s.loaded {
		return s.ref, nil
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	_, err := s.api.ImageInspect(ctx, s.ref)
	if err == nil {
		s.loaded = true
		return s.ref, nil
	}
	if !cerrdefs.IsNotFound(err) {
		return "", wrap("look for the sandbox image", err)
	}
	if err := s.load(ctx); err != nil {
		return "", wrap("load the sandbox image", err)
	}
	s.log.Info("sandbox image loaded", "image", s.ref)
	s.loaded = true
	return s.ref, nil
}

// lost records that the engine does not have the sandbox image any more.
func (s *sandboxImage) lost() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loaded = false
}

// hash reads the executable once, and computes the image's name.
func (s *sandboxImage) hash() error {
	binary, layer := sha256.New(), sha256.New()
	size, err := s.writeLayer(layer, binary)
	if err != nil {
		return err
	}
	s.size, s.digest = size, hex.EncodeToString(layer.Sum(nil))
	s.ref = SandboxRepository + ":" + hex.EncodeToString(binary.Sum(nil))[:16]
	return nil
}

// writeLayer writes the image's only layer, a tar with the executable, and returns its size. The executable itself is
// also written to tee.
func (s *sandboxImage) writeLayer(w, tee io.Writer) (int64, error) {
	f, err := os.Open(s.path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	count := &counter{w: w}
	t := tar.NewWriter(count)
	if err := t.WriteHeader(&tar.Header{Name: "meshswarm", Mode: 0o755, Size: st.Size()}); err != nil {
		return 0, err
	}
	if _, err := io.Copy(io.MultiWriter(t, tee), f); err != nil {
		return 0, err
	}
	err = t.Close()
	return count.n, err
}

type counter struct {
	w io.Writer
	n int64
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// load streams the image to the engine in the format of "docker save" (OCI image spec v1 config inside).
func (s *sandboxImage) load(ctx context.Context) error {
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(s.write(w))
	}()
	resp, err := s.api.ImageLoad(ctx, r, client.ImageLoadWithQuiet(true))
	r.CloseWithError(errors.New("the engine stopped reading"))
	<-done
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return imagecopy.ReadMessages(resp.Body, nil)
}

func (s *sandboxImage) write(w io.Writer) error {
	config, err := json.Marshal(map[string]any{
		"architecture": runtime.GOARCH, "os": "linux", "created": "1970-01-01T00:00:00Z",
		"config": map[string]any{
			"Entrypoint": []string{"/meshswarm", "sandbox"},
			"Labels":     map[string]string{"meshswarm.image": "sandbox"},
		},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{"sha256:" + s.digest}},
	})
	if err != nil {
		return err
	}
	sum := sha256.Sum256(config)
	name := hex.EncodeToString(sum[:]) + ".json"
	manifest, err := json.Marshal([]map[string]any{
		{"Config": name, "RepoTags": []string{s.ref}, "Layers": []string{"layer.tar"}},
	})
	if err != nil {
		return err
	}
	t := tar.NewWriter(w)
	for _, file := range []struct {
		name string
		data []byte
	}{{name, config}, {"manifest.json", manifest}} {
		if err := t.WriteHeader(&tar.Header{Name: file.name, Mode: 0o644, Size: int64(len(file.data))}); err != nil {
			return err
		}
		if _, err := io.Copy(t, bytes.NewReader(file.data)); err != nil {
			return err
		}
	}
	if err := t.WriteHeader(&tar.Header{Name: "layer.tar", Mode: 0o644, Size: s.size}); err != nil {
		return err
	}
	if _, err := s.writeLayer(t, io.Discard); err != nil {
		return err
	}
	return t.Close()
}
