// Package projectfiles defines the form in which the files of a Compose project reach a node. The command writes it
// (cmd/internal/project), and the node reads it (agent/worker/executor).
//
// The files of each path are a tar archive, whose first entry, ".", is the file or directory itself. Each version has a
// secret. A small archive is the secret's content. A large one is the only file of an image, which nodes copy from each
// other like any other image. The secret then names that image, and holds the files that must not be in an image
// (Large).
//
// The archive of a writable path is the seed of a volume. It records which of its files git tracks (origin.go), and
// from that the node and the command decide in the same way what a deploy does to the volume (merge.go, groups.go).
package projectfiles

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
)

// The limits of one archive: the bytes in its files, and the number of its entries.
const (
	MaxSize    = 1 << 30
	MaxEntries = 200_000
)

// LabelBoundFiles is on a container that binds project paths of a node. It has a digest of the files of each, as
// TARGET=DIGEST with commas, so that a deploy replaces the tasks after an edit.
const LabelBoundFiles = "meshswarm-stack.bound-files"

// Large is the content of the secret of a large archive, as JSON.
type Large struct {
	// Image is the name of the image with the archive, including its ID.
	Image string `json:"Image"`
	// Directory is set if the entry "." is a directory.
	Directory bool `json:"Directory,omitempty"`
	// Secret has the content of env files and private keys, by their names. Those entries are empty in the image.
	Secret map[string][]byte `json:"Secret,omitempty"`
}

// ParseLarge reads the content of a secret. It returns nil if the content is the archive itself.
func ParseLarge(secret []byte) (*Large, error) {
	if !bytes.HasPrefix(secret, []byte("{")) {
		return nil, nil
	}
	var large Large
	if err := json.Unmarshal(secret, &large); err != nil {
		return nil, fmt.Errorf("it is no archive: %w", err)
	}
	if large.Image == "" {
		return nil, errors.New("it is no archive, and names no image")
	}
	return &large, nil
}

// Visitor receives an entry of an archive with its content. It may change the header.
type Visitor func(h *tar.Header, content io.Reader) error

// Walk reads an archive of at most maxSize bytes of content. It accepts only files, directories and links, each once
// and after its directory, so no entry can lead out of the archive. The headers have no owner and no time.
func Walk(archive io.Reader, maxSize int64, visit Visitor) error {
	r := tar.NewReader(archive)
	isDir := map[string]bool{}
	for {
		read, err := r.Next()
		if err == io.EOF && len(isDir) > 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("it is no archive: %w", err)
		}
		h := plainHeader(read)
		_, twice := isDir[h.Name]
		hasParent := h.Name == "." || isDir[path.Dir(h.Name)]
		hasValidName := fs.ValidPath(h.Name) && !twice && hasParent
		if !hasValidName || !hasValidType(h) {
			return fmt.Errorf("its entry %q is no file, directory or link of the archive", read.Name)
		}
		if h.Size > maxSize || len(isDir) == MaxEntries {
			return fmt.Errorf("it is too large, or has more than %d entries", MaxEntries)
		}
		maxSize -= h.Size
		isDir[h.Name] = h.Typeflag == tar.TypeDir
		if err := visit(h, r); err != nil {
			return err
		}
	}
}

// plainHeader returns those parts of a header that belong to the format.
func plainHeader(read *tar.Header) *tar.Header {
	h := &tar.Header{Typeflag: read.Typeflag, Name: path.Clean(read.Name), Mode: read.Mode & 0o777}
	switch h.Typeflag {
	case tar.TypeReg:
		h.Size = read.Size
	case tar.TypeSymlink:
		h.Linkname = read.Linkname
	}
	Mark(h, MarksOf(read))
	return h
}

func hasValidType(h *tar.Header) bool {
	if h.Typeflag == tar.TypeSymlink {
		return h.Name != "." && h.Linkname != ""
	}
	return h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeDir
}
