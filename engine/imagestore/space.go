package imagestore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// contents returns the paths of what is in directories of the store, by their stems: the paths up to the name's first
// dot.
func (s directory) contents(dirs ...string) map[string][]string {
	all := map[string][]string{}
	for _, dir := range dirs {
		list, err := os.ReadDir(filepath.Join(s.dir, dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.log.Error("read the image store", "err", err)
		}
		for _, f := range list {
			stem, _, _ := strings.Cut(f.Name(), ".")
			stem = filepath.Join(s.dir, dir, stem)
			all[stem] = append(all[stem], filepath.Join(s.dir, dir, f.Name()))
		}
	}
	return all
}

// needs returns the files and directories that must be kept for an image. Once its layers are unpacked with this
// store's IDs, its other forms are kept only while a container uses them. all is a result of contents. The caller holds
// s.mu.
func (s *Store) needs(e *entry, all map[string][]string) []string {
	converted := s.sharing != nil && slices.Contains(all[e.top], s.own(e.top))
	stays := func(dir string) bool {
		if !converted || dir == s.own(e.top) {
			return true
		}
		used := s.sharing.InUse(filepath.Join(dir, treeFiles))
		s.outdated = s.outdated || used
		return used
	}
	list := slices.Clone(e.files)
	if converted {
		list = append(list[:firstLayer], s.replacedLayers(e, all)...)
	}
	for _, f := range all[strings.TrimSuffix(e.root, rootsSuffix)] {
		if strings.HasPrefix(f, e.root+".") && stays(f) {
			list = append(list, f)
		}
	}
	for _, top := range all[e.top] {
		if stays(top) {
			list = append(list, top)
			for _, stem := range e.stems {
				list = append(list, stem+strings.TrimPrefix(top, e.top))
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// sweep moves all files that neither an image nor an operation needs to the trash. The caller holds s.mu, and releases
// it with unlock, which deletes them.
func (s *Store) sweep() {
	all := s.contents(blobsDir, rootsDir, layersDir)
	needed := map[string]bool{}
	s.outdated = false
	for _, e := range s.images {
		for _, f := range s.needs(e, all) {
			needed[f] = true
		}
	}
	for stem, paths := range all {
		for _, path := range paths {
			if needed[path] || s.held[path] > 0 || s.held[stem] > 0 {
				continue
			}
			trash := filepath.Join(s.dir, tempDir, filepath.Base(path))
			if err := os.Rename(path, trash); err != nil {
				s.log.Error("clean the image store", "err", err)
				continue
			}
			s.trash = append(s.trash, trash)
		}
	}
}

// unlock releases s.mu, and then removes what sweep has given up: that takes seconds for large files. It returns how
// many bytes were freed.
func (s *Store) unlock() (freed int64) {
	trash, stale := s.trash, s.indexStale
	s.trash, s.indexStale = nil, false
	s.mu.Unlock()
	for _, f := range trash {
		size := space(f)
		if err := userns.RemoveAll(f); err != nil {
			s.log.Error("clean the image store", "err", err)
			continue
		}
		freed += size
	}
	if stale {
		s.mu.Lock()
		defer s.mu.Unlock()
		if err := s.writeIndex(); err != nil {
			s.log.Error("remove an image from the index", "err", err)
		}
	}
	return freed
}

// Usage is what an image takes of the disk, in bytes.
type Usage struct {
	// Size is that of all its forms. Shared is the part of it that other images need, too.
	Size, Shared int64
	// Containers is how many use it.
	Containers int64
}

// Usage returns what each image takes of the disk, and what all take together.
func (s *Store) Usage() (each map[digest.Digest]Usage, total int64) {
	each = map[digest.Digest]Usage{}
	files := map[digest.Digest][]string{} // of each image
	users := map[string]int{}             // how many images have each file
	s.mu.Lock()
	all := s.contents(rootsDir, layersDir)
	for id, e := range s.images {
		if e.hidden() {
			continue
		}
		each[id], files[id] = Usage{Containers: int64(len(s.using[id]))}, s.needs(e, all)
		for _, f := range files[id] {
			users[f]++
		}
	}
	s.mu.Unlock()
	sizes := map[string]int64{}
	for f := range users {
		sizes[f] = space(f)
		total += sizes[f]
	}
	for id, u := range each {
		for _, f := range files[id] {
			u.Size += sizes[f]
			if users[f] > 1 {
				u.Shared += sizes[f]
			}
		}
		each[id] = u
	}
	return each, total
}
