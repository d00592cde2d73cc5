package project

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// placeholders are files that only keep a directory in Git.
var placeholders = []string{".gitkeep", ".keep", ".gitignore"}

// litter reports whether a file is never sent, because it differs between checkouts of a project.
func litter(name string) bool {
	switch name {
	case ".git", ".DS_Store", "Thumbs.db":
		return true
	}
	return strings.HasPrefix(name, "._")
}

// hasFiles reports whether a directory has more than placeholders, or cannot be read. It searches all levels.
func hasFiles(dir string) bool {
	found := errors.New("found")
	return filepath.WalkDir(dir+string(filepath.Separator), func(_ string, d fs.DirEntry, err error) error {
		switch {
		case d == nil:
			return err
		case litter(d.Name()):
			if d.IsDir() {
				return fs.SkipDir
			}
		case err != nil, !d.IsDir() && !slices.Contains(placeholders, d.Name()):
			return found
		}
		return nil
	}) != nil
}

// hasContent reports whether a directory has more than a placeholder, or cannot be read. Subdirectories count, except
// those that are listed.
func hasContent(dir string, except []string) bool {
	entries, err := os.ReadDir(dir)
	return err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		isExcepted := slices.Contains(except, filepath.Join(dir, e.Name()))
		return !isExcepted && !litter(e.Name()) && !slices.Contains(placeholders, e.Name())
	})
}

// isInside reports whether file is dir itself, or lies below it.
func isInside(dir, file string) bool {
	rel, err := filepath.Rel(dir, file)
	return err == nil && filepath.IsLocal(rel)
}

// fileType matches names that hardly any directory has.
var fileType = lazyregexp.New(
	`^\.env|.\.(conf|cfg|cnf|ini|json|ya?ml|toml|xml|properties|env|pem|crt|key|sql|sqlite3?|db|sh|py|txt|html)$`)

func isDirWithFiles(dir string) bool { return isDir(dir) && hasFiles(dir) }

// looksLikeFile reports whether the names of a mount whose source is missing are those of a file.
func looksLikeFile(source, target string) bool {
	name := path.Base(source)
	ext := path.Ext(name)
	likeCaddyfile := strings.HasSuffix(name, "file") && name == path.Base(target)
	sameExtension := len(ext) > 2 && ext != name && ext == path.Ext(target)
	return fileType.MatchString(name) || likeCaddyfile || sameExtension
}

var errLink = errors.New("is a link that leads")

// emptyArchive returns the archive of an empty directory.
func emptyArchive() ([]byte, error) {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: ".", Mode: 0o755}); err != nil {
		return nil, err
	}
	err := w.Close()
	return data.Bytes(), err
}
