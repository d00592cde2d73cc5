package seed

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"
)

// Kind is the type of an Entry. Sockets, pipes and devices hold no data, and have no entries.
type Kind string

// The kinds of an Entry.
const (
	Directory Kind = "directory"
	File      Kind = "file"
	Link      Kind = "link"
)

// top is the name of a volume's own directory.
const top = "."

// Entry describes a file, a directory or a symbolic link.
type Entry struct {
	Kind Kind `json:"kind"`
	// Hash is the hexadecimal SHA-256 of a file's content, or of a link's target.
	Hash string `json:"hash,omitempty"`
	// Size and Modified, in seconds since 1970, are those of a file.
	Size     int64       `json:"size,omitempty"`
	Modified int64       `json:"modified,omitempty"`
	Mode     fs.FileMode `json:"mode,omitempty"`
	// NeverAdded is set for what must not be added to a changed volume, such as a file that git ignores.
	NeverAdded bool `json:"never_added,omitempty"`
}

// sameContent reports whether two entries differ at most in their metadata. The zero Entry stands for a missing one.
func (e Entry) sameContent(other Entry) bool { return e.Kind == other.Kind && e.Hash == other.Hash }

// Files lists a tree by the paths below its top, which is ".".
type Files map[string]Entry

// Read lists a tar archive. neverAdded marks entries, and may be nil.
func Read(archive io.Reader, neverAdded func(*tar.Header) bool) (Files, error) {
	files := Files{}
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		} else if err != nil {
			return nil, err
		}
		e := entryOfHeader(h)
		switch h.Typeflag {
		case tar.TypeReg:
			if e.Hash, err = hash(r); err != nil {
				return nil, err
			}
		case tar.TypeLink:
			e = files[cleanName(h.Linkname)]
		}
		if e.Kind != "" {
			e.NeverAdded = neverAdded != nil && neverAdded(h)
			files[cleanName(h.Name)] = e
		}
	}
}

// entryOfHeader returns an entry without the hash of a file.
func entryOfHeader(h *tar.Header) Entry {
	mode := h.FileInfo().Mode().Perm()
	switch h.Typeflag {
	case tar.TypeDir:
		return Entry{Kind: Directory, Mode: mode}
	case tar.TypeSymlink:
		return linkTo(h.Linkname)
	case tar.TypeReg:
		return Entry{Kind: File, Size: h.Size, Modified: h.ModTime.Unix(), Mode: mode}
	}
	return Entry{}
}

func linkTo(target string) Entry {
	sum := sha256.Sum256([]byte(target))
	return Entry{Kind: Link, Hash: hex.EncodeToString(sum[:])}
}

// cleanName returns the name of an archive's entry as a key of Files.
func cleanName(name string) string {
	name = strings.TrimPrefix(path.Clean("/"+name), "/")
	if name == "" {
		return top
	}
	return name
}

func hash(content io.Reader) (string, error) {
	sum := sha256.New()
	_, err := io.Copy(sum, content)
	return hex.EncodeToString(sum.Sum(nil)), err
}

// HasFiles reports whether the tree has a regular file.
func (f Files) HasFiles() bool {
	for _, e := range f {
		if e.Kind == File {
			return true
		}
	}
	return false
}

// Digest identifies the names, contents and modes in the tree.
func (f Files) Digest() string {
	sum := sha256.New()
	for _, name := range f.names() {
		fmt.Fprintf(sum, "%q %s %s %o\n", name, f[name].Kind, f[name].Hash, f[name].Mode)
	}
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// names returns the paths below the top, each after its parent.
func (f Files) names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(name string) bool { return name == top })
}

// MarshalJSON escapes the names, because JSON cannot carry those that are not UTF-8.
func (f Files) MarshalJSON() ([]byte, error) {
	escaped := make(map[string]Entry, len(f))
	for name, e := range f {
		escaped[url.PathEscape(name)] = e
	}
	return json.Marshal(escaped)
}

// UnmarshalJSON reverses MarshalJSON.
func (f *Files) UnmarshalJSON(data []byte) error {
	var escaped map[string]Entry
	if err := json.Unmarshal(data, &escaped); err != nil {
		return err
	}
	*f = make(Files, len(escaped))
	for key, e := range escaped {
		name, err := url.PathUnescape(key)
		if err != nil {
			return err
		}
		(*f)[name] = e
	}
	return nil
}
