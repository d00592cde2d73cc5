package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/net/http/httpproxy"
)

// Image is an image in the store. Its parts are shared and must not be changed.
type Image struct {
	// ID is the digest of the configuration, as in Docker's classic store.
	ID digest.Digest
	// RepoTags are the names with a tag, in Docker's short form: nginx:1. RepoDigests are the digests by which the
	// image was pulled: nginx@sha256:….
	RepoTags, RepoDigests []string
	Created               time.Time
	// Size is the size of the root file system, or of the unpacked layers, in bytes. Store.Usage reports the disk space
	// of all the image's forms.
	Size int64
	// Config is the configuration with Docker's additions: Healthcheck, OnBuild, Shell.
	Config dockerspec.DockerOCIImage
	// Layers are the digests of the uncompressed layers, the lowest first.
	Layers []digest.Digest
	// Manifest is the digest of the image's manifest.
	Manifest digest.Digest
}

// PullOptions are the settings of a pull.
type PullOptions struct {
	// Auth is the login at the registry. The zero value is none.
	Auth registry.AuthConfig
	// Platform is the wanted platform. Nil is the machine's own; then an image for another one is refused.
	Platform *ocispec.Platform
	// Insecure are registries that may have no valid certificate, or no TLS at all: hosts with or without a port, or
	// networks, as in Docker's insecure-registries. Those on this machine (127.0.0.0/8, ::1, localhost) always are.
	Insecure []string
	// Certs are directories like Docker's /etc/docker/certs.d: with one directory for each registry (HOST or
	// HOST:PORT), which has the certificates to trust.
	Certs []string
	// Mirrors are base URLs of mirrors of Docker Hub, which are tried first, as in Docker's registry-mirrors.
	Mirrors []string
	// Proxy has the HTTP proxies through which registries are reached. Nil: those of the environment.
	Proxy *httpproxy.Config
	// Verify reads the store's copy of the image, even if nothing suggests that it is damaged.
	Verify bool
}

// configured reads the configuration that a manifest names, and returns an entry with the paths that follow from its
// layers. It neither checks those paths nor adds the entry to the store.
func (s directory) configured(m ocispec.Manifest) (*entry, error) {
	e := &entry{ID: m.Config.Digest}
	if err := s.document(m.Config.Digest, &e.Config); err != nil {
		return nil, fmt.Errorf("the image's configuration: %w", err)
	}
	e.Layers = e.Config.RootFS.DiffIDs
	if len(e.Layers) != len(m.Layers) {
		return nil, fmt.Errorf("the image's configuration has %d layers, and its manifest %d", len(e.Layers),
			len(m.Layers))
	}
	for _, d := range e.Layers {
		if err := valid(d); err != nil {
			return nil, fmt.Errorf("the image's configuration: %w", err)
		}
	}
	if e.Config.Created != nil {
		e.Created = *e.Config.Created
	}
	name := "empty"
	for _, chain := range identity.ChainIDs(slices.Clone(e.Layers)) { // a layer's files depend on the layers below
		name = chain.Encoded()
		e.stems = append(e.stems, filepath.Join(s.dir, layersDir, name))
	}
	e.top = filepath.Join(s.dir, layersDir, topPrefix+name)
	e.root = filepath.Join(s.dir, rootsDir, name+rootsSuffix)
	return e, nil
}

// rootsSuffix ends the file names of root file systems. Its number changes when their format does.
const rootsSuffix = ".1.erofs"

// describe derives the names that users see.
func (e *entry) describe() {
	e.RepoTags, e.RepoDigests = nil, nil
	for _, n := range e.names {
		if _, ok := n.(reference.Digested); ok {
			e.RepoDigests = append(e.RepoDigests, reference.FamiliarString(n))
		} else {
			e.RepoTags = append(e.RepoTags, reference.FamiliarString(n))
		}
	}
	slices.Sort(e.RepoTags)
	slices.Sort(e.RepoDigests)
}

// layerReady lets an image be unpacked while its layers arrive. wait blocks until a layer is there, and unpacked
// receives the progress of unpacking it. Both may be nil.
type layerReady struct {
	wait     func(layer int) error
	unpacked func(layer int, bytes int64, all bool)
	// stored is how many of the lowest layers do not arrive, because another image has them.
	stored int
	// step: the last layer is that of a build, and another may follow.
	step bool
}

// prepare makes the form of a new image that this store's containers run from. The caller holds the files.
func (s *Store) prepare(ctx context.Context, e *entry, m ocispec.Manifest, r layerReady) error {
	if s.sharing != nil {
		return s.makeLayers(ctx, e, m, r)
	}
	return s.makeRoot(ctx, e, m, r)
}

// makeRoot makes the root file system of an image, unless there is one for the same layers. The caller holds the files.
func (s *Store) makeRoot(ctx context.Context, e *entry, m ocispec.Manifest, r layerReady) error {
	_, err := s.once(ctx, e.root, func(*job) {}, func(*job) error {
		return s.produce(e.root, func(f *os.File) error {
			t, stored := newTree(newEROFS(f, s.room)), e.stems
			if r.unpacked != nil { // layers are arriving, and each of those is verified
				stored = stored[:r.stored]
			}
			done, err := s.resume(t, stored)
			if err != nil {
				return err
			}
			for i := done; i < len(m.Layers); i++ {
				if needsCheckpoint(m.Layers, i) {
					if err := t.addCheckpoint(e.stems[i-1]); err != nil {
						return err
					}
				}
				if err := s.readLayer(ctx, e, m, i, r, func(r io.Reader) error { return t.apply(ctx, r) }); err != nil {
					return err
				}
			}
			if err := t.addMountPoints(); err != nil {
				return err
			}
			if len(t.capable) > 0 {
				s.log.Warn("programs of an image run without their file capabilities, which gVisor does not read",
					"image", e.ID, "files", t.capable)
			}
			return errors.Join(t.out.finish(t.root, t.files), t.out.writeCheckpoints(e.root))
		})
	})
	return err
}
