package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// A check reads a whole image, so the first one leaves a node time to start its tasks.
const (
	firstCheck = 10 * time.Minute
	checkEvery = 7 * 24 * time.Hour
)

// damage is what a check has found wrong with an image.
type damage struct {
	cause error
	// layers are the indexes of the layers that must be fetched again. There are none if only the root file system is
	// damaged.
	layers []int
}

// Damaged returns the images of a store that were damaged at their last check. The log has the causes.
func Damaged(s *Store) (list []Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.images {
		if e.damaged {
			list = append(list, e.Image)
		}
	}
	slices.SortFunc(list, func(a, b Image) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// RunChecks checks all images of a store from time to time, until ctx ends. Damaged reports the results.
func RunChecks(ctx context.Context, s *Store) error {
	for pause := firstCheck; ctxtime.Sleep(ctx, pause) == nil; pause = checkEvery {
		s.checkAll(ctx, ctxtime.Sleep)
	}
	return nil
}

// checkAll checks the images that List returns. After each, it rests for as long as that check has taken, because tasks
// need the disk, too.
func (s *Store) checkAll(ctx context.Context, rest func(context.Context, time.Duration) error) {
	s.mu.Lock()
	entries := slices.DeleteFunc(slices.Collect(maps.Values(s.images)), (*entry).hidden)
	s.mu.Unlock()

	r := newRound(entries)
	for _, e := range entries {
		began := time.Now()
		s.checkByID(ctx, e.ID, r)
		r.done(e)

		if rest(ctx, time.Since(began)) != nil {
			return
		}
	}
}

// checkByID checks an image, unless it has been removed.
func (s *Store) checkByID(ctx context.Context, id digest.Digest, r round) {
	o := s.begin()
	defer o.end()
	if e := o.listed(id); e != nil {
		s.check(ctx, e, r)
	}
}

// listed returns an image of the index, or nil, and protects its files from removal until the operation ends. Some of
// those files may be missing.
func (o *operation) listed(id digest.Digest) *entry {
	o.s.mu.Lock()
	e := o.s.images[id]
	o.s.mu.Unlock()
	if e == nil {
		return nil
	}
	o.holdImage(e)
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	if o.s.images[id] != e { // removed before it was held
		return nil
	}
	return e
}

// check reads an image, and records the result. It returns nil if the image is intact, or if ctx has ended. The caller
// holds the files.
func (s *Store) check(ctx context.Context, e *entry, r round) *damage {
	stamp := s.stamp(e)
	found := s.findDamage(ctx, e, r)
	if ctx.Err() != nil {
		return nil
	}
	if found != nil {
		s.log.Error("an image is damaged", "image", e.ID, "err", found.cause)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e.damaged = found != nil
	if found == nil {
		e.intactStamp = stamp
	}
	return found
}

// findDamage compares an image's layers with their digests, and its root file system with the layers.
func (s *Store) findDamage(ctx context.Context, e *entry, r round) *damage {
	found := &damage{}
	m, err := s.manifest(e.Manifest)
	if err == nil {
		_, err = s.configured(m)
	}
	if err != nil {
		for i := range e.Layers {
			found.layers = append(found.layers, i)
		}
		found.cause = err
		return found
	}

	paths := s.layerPaths(e, m)
	hasRoot := exists(e.root)
	want, first := r.resume(e, paths)
	for i := first; i < len(paths); i++ {
		needsFiles := hasRoot && found.cause == nil
		if r.intact[paths[i]] && !needsFiles {
			continue
		}

		err := s.checkLayer(ctx, e, m, i, func(layer io.Reader) error {
			if !needsFiles {
				return nil
			}
			return want.apply(ctx, layer)
		})
		if err != nil {
			found.layers = append(found.layers, i)
			found.cause = cmp.Or(found.cause, fmt.Errorf("layer %d of %d: %w", i+1, len(e.Layers), err))
			continue
		}

		r.markIntact(paths[i])
		if needsFiles {
			r.keepBase(e, i, want)
		}
	}

	if found.cause == nil && hasRoot {
		found.cause = checkRoot(ctx, e.root, want)
	}
	if found.cause == nil {
		return nil
	}
	return found
}

// isUnpacked reports whether containers run from this store's directories of the image's layers.
func (s *Store) isUnpacked(e *entry) bool { return s.sharing != nil && exists(s.own(e.top)) }

// checkLayer calls use with a layer's archive, and compares its digest. It reads the unpacked layer if containers run
// from that, even if a load has just stored the blob, too.
func (s *Store) checkLayer(
	ctx context.Context, e *entry, m ocispec.Manifest, i int, use func(io.Reader) error,
) (err error) {
	var layer io.ReadCloser
	if s.isUnpacked(e) {
		layer = asOwnersReader(joinName, s.own(e.stems[i]))
	} else if layer, err = s.openLayer(e, m, i); err != nil {
		return err
	}
	defer layer.Close()
	return verified(contextReader{ctx, layer}, e.Layers[i], use)
}

func checksum(r io.Reader) (uint32, error) {
	sum := crc32.NewIEEE()
	_, err := io.Copy(sum, r)
	return sum.Sum32(), err
}

// checkRoot compares a root file system with the files of its layers.
func checkRoot(ctx context.Context, root string, want *tree) error {
	f, err := os.Open(root)
	if errors.Is(err, fs.ErrNotExist) { // it is made again when a container needs it
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	have := newTree(newEROFS(f, nil))
	if err := have.readRoot(); errors.Is(err, errDamagedRoot) {
		return errors.New("its root file system has an invalid list of files")
	} else if err != nil {
		return err
	}
	if err := want.addMountPoints(); err != nil { // they can replace files
		return err
	}
	return compareFiles(ctx, f, "/", want.root, have.root)
}

// compareFiles compares a file or directory of the root file system f with what the layers describe.
func compareFiles(ctx context.Context, f *os.File, name string, want, have *inode) error {
	if want.mtime == 0 && want.nsec == mountPointTime {
		return nil // readRoot leaves those out
	}
	changed := func() error { return fmt.Errorf("%.200q has changed in its root file system", name) }
	if have == nil || have.mode != want.mode || have.target != want.target {
		return changed()
	}
	if have.uid != want.uid || have.gid != want.gid {
		return changed()
	}
	if want.kind() == unix.S_IFREG {
		content := io.NewSectionReader(f, int64(have.block)*blockSize, int64(want.size))
		sum, err := checksum(contextReader{ctx, content})
		if err != nil {
			return err
		}
		if have.size != want.size || sum != want.block {
			return changed()
		}
	}
	for base, c := range want.children {
		if err := compareFiles(ctx, f, path.Join(name, base), c.inode, have.children[base].inode); err != nil {
			return err
		}
	}
	return nil
}

// checkLayersOf returns an error for the first of some images that has a damaged layer. The caller holds the files.
func (s *Store) checkLayersOf(ctx context.Context, entries []*entry) error {
	for _, e := range entries {
		if found := s.check(ctx, e, round{}); found != nil && len(found.layers) > 0 {
			return fmt.Errorf("the image %s is damaged on the node's disk (%w): repair it with `meshswarm image "+
				"pull` or `image load` on that node", short(e.ID), found.cause)
		}
	}
	return nil
}
