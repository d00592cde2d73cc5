package imagestore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// replacedMark is in the name of a layer's damaged directory after its repair. Running containers have that directory
// in their overlays, so it stays while they do.
const replacedMark = ".replaced-"

// arrival is an image that a pull or a load brings.
type arrival struct {
	manifest digest.Digest
	m        ocispec.Manifest
	// fetch puts an intact blob into the store, in place of a damaged one.
	fetch    func(ocispec.Descriptor) error
	progress Progress
	// isSuspect reports whether the store's copy of the image has to be checked.
	isSuspect func(*entry) bool
}

// repair checks the store's copy of an image that arrives, if that is suspect, and replaces what is damaged.
func (o *operation) repair(ctx context.Context, a arrival) error {
	s, e := o.s, o.listed(a.m.Config.Digest)
	if e == nil || !a.isSuspect(e) {
		return nil
	}
	found := s.check(ctx, e, round{})
	if found == nil {
		return context.Cause(ctx)
	}
	a.progress.status("", fmt.Sprintf("The image %s is damaged: %v", short(e.ID), found.cause))
	if err := o.replaceDamaged(ctx, e, a, found.layers); err != nil {
		return fmt.Errorf("repair the image: %w", err)
	}
	a.progress.status("", "Repaired. Running tasks keep the old files until you replace them: service update --force")
	for _, other := range Damaged(s) { // they may have had the same layers
		s.checkByID(ctx, other.ID, round{})
	}
	return nil
}

func (o *operation) replaceDamaged(ctx context.Context, e *entry, a arrival, damaged []int) error {
	s, unpacked := o.s, o.s.isUnpacked(e)
	if len(a.m.Layers) != len(e.Layers) {
		return fmt.Errorf("its configuration has %d layers, and its manifest %d", len(e.Layers), len(a.m.Layers))
	}
	needed := []ocispec.Descriptor{a.m.Config}
	for i, l := range a.m.Layers {
		o.hold(s.blob(l.Digest))
		// The image may have come with another compression before, so that the store lacks these blobs.
		if slices.Contains(damaged, i) || (!unpacked && !exists(s.blob(l.Digest))) {
			needed = append(needed, l)
		}
	}
	for _, blob := range needed {
		if err := a.fetch(blob); err != nil {
			return err
		}
	}
	if unpacked {
		if err := s.replaceLayers(ctx, e, a.m, damaged); err != nil {
			return err
		}
	}
	// gVisor's containers have this file open.
	if err := os.Remove(e.root); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// With unpacked set, prepare reads every layer: the root file system of a lower image may be damaged, too.
	if err := s.prepare(ctx, e, a.m, layerReady{unpacked: func(int, int64, bool) {}}); err != nil {
		return err
	}
	repaired, err := s.useManifest(e, a.manifest)
	if err != nil {
		return err
	}
	if found := s.check(ctx, repaired, round{}); found != nil {
		return fmt.Errorf("it is damaged again (%w): check the node's disk", found.cause)
	}
	return context.Cause(ctx)
}

// replaceLayers unpacks some of an image's layers again, from their blobs.
func (s *Store) replaceLayers(ctx context.Context, e *entry, m ocispec.Manifest, damaged []int) error {
	b := &stack{s: s, tree: newTree(nil)}
	for i, stem := range e.stems {
		var err error
		if slices.Contains(damaged, i) {
			err = s.replaceDir(s.own(stem), func(dir string) error {
				return b.write(dir, func(l *splitter) error {
					apply := func(r io.Reader) error { return l.apply(ctx, b.tree, r) }
					return s.readLayer(ctx, e, m, i, layerReady{}, apply)
				})
			})
		} else {
			err = b.replay(ctx, s.own(stem))
		}
		if err != nil {
			return err
		}
		b.layers = append(b.layers, s.own(stem))
	}
	return durable.SyncDir(filepath.Join(s.dir, layersDir))
}

// replaceDir is produceDir for a path that has a damaged directory. The damaged one stays in place until the new one
// is on the disk.
func (s directory) replaceDir(path string, fill func(dir string) error) error {
	return s.produceDir(path, func(dir string) error {
		if err := fill(dir); err != nil {
			return err
		}
		if err := syncDisk(dir); err != nil {
			return err
		}
		if err := os.Rename(path, path+replacedMark+rand.Text()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// replacedLayers returns the damaged directories that an image's containers may still have. The caller has s.mu.
func (s *Store) replacedLayers(e *entry, all map[string][]string) (dirs []string) {
	for _, stem := range e.stems {
		for _, dir := range all[stem] {
			if strings.HasPrefix(dir, s.own(stem)+replacedMark) {
				dirs = append(dirs, dir)
			}
		}
	}
	if len(dirs) == 0 || !s.sharing.InUse(filepath.Join(s.own(e.top), treeFiles)) {
		return nil
	}
	s.outdated = true
	return dirs
}

// useManifest makes an image depend on the blobs of another manifest, and returns its entry.
func (s *Store) useManifest(e *entry, manifest digest.Digest) (*entry, error) {
	if manifest == e.Manifest {
		return e, nil
	}
	next, err := s.read(manifest)
	if err != nil {
		return nil, err
	}
	if err := durable.SyncDir(filepath.Join(s.dir, blobsDir)); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.images[e.ID] != e { // removed meanwhile; the pull or load adds it again
		return next, nil
	}
	next.names, next.cached = e.names, e.cached
	next.describe()
	s.images[e.ID] = next
	if err := s.writeIndex(); err != nil {
		s.images[e.ID] = e
		return nil, err
	}
	return next, nil
}
