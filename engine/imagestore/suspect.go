package imagestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// isSuspect reports whether an image may be damaged, by what can be seen without looking into its layers: a check has
// found damage in it or in an image with the same base, or a whole layer is missing or has been written to. The caller
// holds the files.
func (s *Store) isSuspect(e *entry) bool {
	s.mu.Lock()
	isMarked := false
	for _, other := range s.images {
		sharesBase := len(e.stems) > 0 && slices.Contains(other.stems, e.stems[0])
		isMarked = isMarked || (other.damaged && (other == e || sharesBase))
	}
	intact := e.intactStamp
	s.mu.Unlock()

	if isMarked || s.stamp(e) != intact {
		return true
	}
	_, err := s.read(e.Manifest)
	return err != nil
}

// hasChangedFiles looks at each file of an image's unpacked layers, without reading it.
func (s *Store) hasChangedFiles(e *entry) bool {
	return s.isUnpacked(e) && slices.ContainsFunc(e.stems, func(stem string) bool { return hasChanged(s.own(stem)) })
}

// stamp describes the sizes and times of the large files that an image runs from: its root file system and, unless it
// is unpacked, its blobs. It is empty for an image that has only unpacked layers.
func (s *Store) stamp(e *entry) string {
	paths := []string{e.root}
	if !s.isUnpacked(e) && len(e.files) > firstLayer {
		paths = append(paths, e.files[firstLayer:]...)
	}

	var text strings.Builder
	for i, path := range paths {
		if info, err := os.Stat(path); err == nil {
			fmt.Fprintln(&text, i, info.Size(), info.ModTime().UnixNano())
		}
	}
	return text.String()
}

// hasChanged reports whether a file of an unpacked layer is missing, has another size, or has been written to since the
// layer was unpacked. It skips the files in directories that are closed to this account.
func hasChanged(dir string) bool {
	unpacked, err := os.Stat(filepath.Join(dir, piecesFile))
	if err != nil {
		return true
	}
	pieces, err := readPieces(dir)
	if err != nil {
		return true
	}

	now := time.Now()
	for _, p := range pieces {
		if p.size == 0 { // empty, sparse, or the archive's end
			continue
		}

		info, err := os.Lstat(dir + "/" + p.path)
		if errors.Is(err, fs.ErrPermission) {
			continue
		}
		if err != nil || info.Size() != p.size {
			return true
		}

		// A file has the time that the image gives it, which may be in the future.
		if info.ModTime().After(unpacked.ModTime()) && !info.ModTime().After(now) {
			return true
		}
	}
	return false
}
