package imagestore

import (
	"archive/tar"
	"io"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// round lets the checks of several images read each layer only once. It is for one goroutine. Its zero value is for the
// check of a single image.
type round struct {
	// intact has the paths of the layers that were read and found intact.
	intact map[string]bool
	// left counts the images that have yet to be checked, by the stem of each of their layers.
	left map[string]int
	// bases has the files of the layers up to a stem, while a later image needs them to check its root file system.
	bases map[string]*tree
}

// newRound returns the round for some images. It sorts them so that those with the same base follow each other, and few
// bases are in memory at a time.
func newRound(entries []*entry) round {
	slices.SortFunc(entries, func(a, b *entry) int { return slices.Compare(a.stems, b.stems) })

	r := round{intact: map[string]bool{}, left: map[string]int{}, bases: map[string]*tree{}}
	for _, e := range entries {
		for _, stem := range e.stems {
			r.left[stem]++
		}
	}
	return r
}

// resume returns the files of an image's lowest layers as far as the round has them, and the number of those layers.
// In that tree, a file has its checksum in place of its first block. paths are those of the image's layers.
func (r round) resume(e *entry, paths []string) (files *tree, layers int) {
	for i, path := range paths {
		if !r.intact[path] {
			break
		}
		if r.bases[e.stems[i]] != nil {
			layers = i + 1
		}
	}
	if layers > 0 {
		return r.bases[e.stems[layers-1]].clone(), layers
	}

	files = newTree(nil)
	files.data = func(_ *tar.Header, r io.Reader) (uint32, error) { return checksum(r) }
	return files, 0
}

// keepBase keeps the files of an image's layers up to the one with index i, if a later image shares exactly those.
func (r round) keepBase(e *entry, i int, files *tree) {
	withNext := 1
	if i+1 < len(e.stems) {
		withNext = r.left[e.stems[i+1]]
	}
	if r.left[e.stems[i]] > withNext {
		r.bases[e.stems[i]] = files.clone()
	}
}

// markIntact records that the layer at a path needs no further check.
func (r round) markIntact(path string) {
	if r.intact != nil {
		r.intact[path] = true
	}
}

// done forgets the bases that only the images up to this one have needed.
func (r round) done(e *entry) {
	for _, stem := range e.stems {
		r.left[stem]--
		if r.left[stem] == 0 {
			delete(r.bases, stem)
		}
	}
}

// layerPaths returns the directories or blobs from which checkLayer reads an image's layers.
func (s *Store) layerPaths(e *entry, m ocispec.Manifest) (paths []string) {
	isUnpacked := s.isUnpacked(e)
	for i, l := range m.Layers {
		if isUnpacked {
			paths = append(paths, s.own(e.stems[i]))
		} else {
			paths = append(paths, s.blob(l.Digest))
		}
	}
	return paths
}
