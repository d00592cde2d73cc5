package stack

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// buildContext is the folder that an engine builds an image from, without the files that .dockerignore excludes.
type buildContext struct {
	dir string
	// dockerfile is the Dockerfile's path in the context that is sent. A Dockerfile outside the folder is added to the
	// context as text.
	dockerfile string
	text       []byte
	ignored    *patternmatcher.PatternMatcher
}

const foreignDockerfile = ".dockerfile.meshswarm"

func newBuildContext(b *compose.Build) (*buildContext, error) {
	c := &buildContext{dir: b.Context, dockerfile: filepath.ToSlash(b.Dockerfile)}
	if info, err := os.Stat(c.dir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("%s is not a folder to build from", c.dir)
	}
	if b.Inline != "" {
		c.text, c.dockerfile = []byte(b.Inline), foreignDockerfile
	} else {
		c.dockerfile = cmp.Or(c.dockerfile, "Dockerfile")
		path := c.dockerfile
		if !filepath.IsAbs(path) {
			path = filepath.Join(c.dir, path)
		}
		inside, err := filepath.Rel(c.dir, path)
		if err != nil {
			return nil, err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if c.dockerfile = filepath.ToSlash(inside); strings.HasPrefix(c.dockerfile, "../") {
			c.text, c.dockerfile = text, foreignDockerfile
		}
	}
	patterns, err := ignorePatterns(c.dir, c.dockerfile)
	if err != nil {
		return nil, err
	}
	c.ignored, err = patternmatcher.New(patterns)
	return c, err
}

// ignorePatterns reads the Dockerfile's own ignore file, or the folder's. The Dockerfile itself is always sent.
func ignorePatterns(dir, dockerfile string) ([]string, error) {
	for _, name := range []string{dockerfile + ".dockerignore", ".dockerignore"} {
		f, err := os.Open(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		defer f.Close()
		patterns, err := ignorefile.ReadAll(f)
		return append(patterns, "!"+dockerfile), err
	}
	return nil, nil
}

// stream returns the context as a tar archive. Closing it stops the reading of the folder.
func (c *buildContext) stream() io.ReadCloser {
	r, w := io.Pipe()
	go func() { w.CloseWithError(c.write(w)) }()
	return r
}

func (c *buildContext) write(w io.Writer) error {
	t := tar.NewWriter(w)
	err := filepath.WalkDir(c.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(c.dir, path)
		if err != nil || name == "." {
			return err
		}
		skip, err := c.ignored.MatchesOrParentMatches(name)
		if err != nil {
			return err
		}
		if skip {
			if entry.IsDir() && !c.ignored.Exclusions() {
				return fs.SkipDir
			}
			return nil
		}
		return writeEntry(t, path, filepath.ToSlash(name), entry)
	})
	if err == nil && c.text != nil {
		if err = t.WriteHeader(&tar.Header{Name: c.dockerfile, Mode: 0o644, Size: int64(len(c.text))}); err == nil {
			_, err = t.Write(c.text)
		}
	}
	return errors.Join(err, t.Close())
}

// writeEntry writes a file, folder or link with root as its owner, as Docker does. It skips sockets, devices and the
// like.
func writeEntry(t *tar.Writer, path, name string, entry fs.DirEntry) error {
	info, err := entry.Info()
	if err != nil {
		return err
	}
	link := ""
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		if link, err = os.Readlink(path); err != nil {
			return err
		}
	case !info.Mode().IsRegular() && !info.IsDir():
		return nil
	}
	header, err := tar.FileInfoHeader(info, link)
	if err != nil {
		return err
	}
	header.Name, header.Uid, header.Gid, header.Uname, header.Gname = name, 0, 0, "", ""
	if info.IsDir() {
		header.Name += "/"
	}
	if err := t.WriteHeader(header); err != nil || !info.Mode().IsRegular() {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.CopyN(t, f, header.Size)
	return err
}
