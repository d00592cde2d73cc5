package projectfiles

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

// Top is the name of the file or directory that an archive stands for, and of a volume's own directory.
const Top = "."

// Entry describes a file, a directory or a symbolic link.
type Entry struct {
	Kind Kind `json:"kind"`
	// Hash is the hexadecimal SHA-256 of a file's content, or of a link's target.
	Hash string `json:"hash,omitempty"`
	// Size and Modified, in seconds since 1970, are those of a file.
	Size     int64       `json:"size,omitempty"`
	Modified int64       `json:"modified,omitempty"`
	Mode     fs.FileMode `json:"mode,omitempty"`
	Marks
	// Stray is set in a node's record for a leftover that the last seed has lacked, so that only the volume has it.
	Stray bool `json:"stray,omitempty"`
}

// SameContent reports whether two entries differ at most in their metadata. The zero Entry stands for a missing one.
func (e Entry) SameContent(other Entry) bool { return e.Kind == other.Kind && e.Hash == other.Hash }

// hasContent reports whether an entry is a file or a link.
func (e Entry) hasContent() bool { return e.Kind == File || e.Kind == Link }

// Files lists a tree by the paths below its top, which is ".".
type Files map[string]Entry

// Read lists a tar archive.
func Read(archive io.Reader) (Files, error) {
	files := Files{}
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		} else if err != nil {
			return nil, err
		}
		e := EntryOf(h)
		switch h.Typeflag {
		case tar.TypeReg:
			if e.Hash, err = Hash(r); err != nil {
				return nil, err
			}
		case tar.TypeLink:
			e = files[CleanName(h.Linkname)]
		}
		if e.Kind != "" {
			files.Add(CleanName(h.Name), e)
		}
	}
}

// Add adds an entry of an archive, with the origin that it implies. Top must come first.
func (f Files) Add(name string, e Entry) {
	if e.Origin == "" && f.HasOrigins() {
		e.Origin = Tracked
	}
	f[name] = e
}

// EntryOf returns an entry without the hash of a file.
func EntryOf(h *tar.Header) (e Entry) {
	mode := h.FileInfo().Mode().Perm()
	switch h.Typeflag {
	case tar.TypeDir:
		e = Entry{Kind: Directory, Mode: mode}
	case tar.TypeSymlink:
		e = LinkTo(h.Linkname)
	case tar.TypeReg:
		e = Entry{Kind: File, Size: h.Size, Modified: h.ModTime.Unix(), Mode: mode}
	}
	e.Marks = MarksOf(h)
	return e
}

// LinkTo returns the entry of a symbolic link.
func LinkTo(target string) Entry {
	sum := sha256.Sum256([]byte(target))
	return Entry{Kind: Link, Hash: hex.EncodeToString(sum[:])}
}

// CleanName returns the name of an archive's entry as a key of Files.
func CleanName(name string) string {
	name = strings.TrimPrefix(path.Clean("/"+name), "/")
	if name == "" {
		return Top
	}
	return name
}

// Hash returns the Entry.Hash of a file.
func Hash(content io.Reader) (string, error) {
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
	for _, name := range f.Names() {
		fmt.Fprintf(sum, "%q %s %s %o\n", name, f[name].Kind, f[name].Hash, f[name].Mode)
	}
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// Names returns the paths below the top, each after its parent.
func (f Files) Names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(name string) bool { return name == Top })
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
