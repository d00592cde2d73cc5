package layer

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/moby/patternmatcher"
	"github.com/opencontainers/go-digest"
)

// Source is a source of COPY or ADD.
type Source struct {
	// FS is a Context, or the files of an image. Nil is empty.
	FS fs.FS
	// Path may have wildcards, which may match nothing. A Literal one has none, and no pattern of the Copy applies.
	Path    string
	Literal bool
	// Extract unpacks the archives among the files of a Context.
	Extract bool
}

// Inline returns a heredoc as a source.
func Inline(name, data string) Source {
	c := &content{size: int64(len(data)), sum: sha256.Sum256([]byte(data))}
	c.spool = &spool{data: strings.NewReader(data)}
	return single(name, &file{kind: tar.TypeReg, mode: 0o644, time: time.Now().Unix(), content: c})
}

func single(name string, f *file) Source {
	root := newDirectory()
	name = path.Base(name)
	if name == "/" || name == "." || name == ".." {
		name = "__unnamed__" // as in BuildKit
	}
	root.children[name] = f
	return Source{FS: &Context{root, f.content.spool}, Path: name, Literal: true}
}

// match is a file or directory that a source selects, with only what is to be copied in it.
type match struct {
	name string // the last part of its path, before a link is followed
	*file
}

func hasWildcard(name string) bool { return strings.ContainsAny(name, "*?[") }

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// matches returns what a source selects, in the order in which it is copied.
func (c Copy) matches(s Source) (list []match, err error) {
	root := rootOf(s.FS)
	pattern := s.Path
	include := ""
	if s.Literal {
		f, err := root.find(s.Path)
		return []match{{path.Base(s.Path), f}}, err
	}
	if c.Parents {
		var found bool
		if pattern, include, found = strings.Cut(s.Path, "/./"); !found {
			pattern, include = "/", s.Path
		}
		include = path.Join("/", include)[1:]
	}
	filter, err := newFilter(include, c.Exclude)
	if err != nil {
		return nil, err
	}
	paths, err := expand(root, path.Join("/", pattern))
	if err != nil {
		return nil, err
	}
	for _, name := range paths {
		f, err := root.find(name)
		if err != nil {
			return nil, err
		}
		below := ""
		if !f.isDir() {
			below = path.Base(name)
		}
		if f, err = filter.apply(f, below); err != nil {
			return nil, err
		}
		if f != nil {
			list = append(list, match{path.Base(name), f})
		}
	}
	if include != "" && !hasWildcard(s.Path) && !filter.included {
		return nil, fmt.Errorf("%.200q: %w", s.Path, fs.ErrNotExist)
	}
	return list, nil
}

// expand returns the paths that a pattern matches. Symbolic links are followed up to its first wildcard.
func expand(root *file, pattern string) ([]string, error) {
	start := strings.IndexAny(pattern, "*?[")
	if start < 0 {
		return []string{pattern}, nil
	}
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, fmt.Errorf("%.200q: %w", pattern, err)
	}
	start = strings.LastIndex(pattern[:start], "/") + 1
	dir, err := root.find(pattern[:start])
	if isMissing(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	found := []match{{pattern[:start], dir}}
	for part := range strings.SplitSeq(pattern[start:], "/") {
		var next []match
		for _, m := range found {
			names, err := m.names()
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				if ok, _ := path.Match(part, name); ok {
					next = append(next, match{path.Join(m.name, name), m.children[name]})
				}
			}
		}
		found = next
	}
	var paths []string
	for _, m := range found {
		paths = append(paths, m.name)
	}
	return paths, nil
}

// filter selects files by patterns like those of .dockerignore. Either matcher may be nil.
type filter struct {
	include, exclude *patternmatcher.PatternMatcher
	prefix           string // of all paths that include matches
	included         bool   // it has matched
}

func newFilter(include string, exclude []string) (f *filter, err error) {
	f = &filter{prefix: include}
	if i := strings.IndexAny(include, `*?[\`); i >= 0 {
		f.prefix = include[:i]
	}
	if include != "" {
		f.include, err = patternmatcher.New([]string{include})
	}
	if len(exclude) > 0 && err == nil {
		f.exclude, err = patternmatcher.New(exclude)
	}
	if err != nil {
		return nil, fmt.Errorf("a pattern is invalid: %w", err)
	}
	return f, nil
}

// selects reports whether a path is wanted, and whether some below it may be.
func (f *filter) selects(name string) (wanted, below bool, err error) {
	if name == "" {
		return true, true, nil
	}
	wanted, below = true, strings.HasPrefix(name, f.prefix) || strings.HasPrefix(f.prefix, name+"/")
	if f.include != nil {
		wanted, err = f.include.MatchesOrParentMatches(name)
		f.included = f.included || wanted
	}
	if f.exclude == nil || err != nil {
		return wanted, below, err
	}
	excluded, err := f.exclude.MatchesOrParentMatches(name)
	return wanted && !excluded, below && (!excluded || f.exclude.Exclusions()), err
}

// apply returns a tree with only the wanted files and the directories on the way to them, or nil.
func (f *filter) apply(from *file, name string) (*file, error) {
	if f.include == nil && f.exclude == nil {
		return from, nil
	}
	wanted, below, err := f.selects(name)
	if err != nil {
		return nil, err
	}
	mayHoldWanted := below && from.isDir()
	if !wanted && !mayHoldWanted {
		return nil, nil
	}
	if !from.isDir() {
		return from, nil
	}
	names, err := from.names()
	if err != nil {
		return nil, err
	}
	dir := *from
	dir.children, dir.implied = map[string]*file{}, dir.implied || !wanted
	for _, child := range names {
		kept, err := f.apply(from.children[child], path.Join(name, child))
		if err != nil {
			return nil, err
		}
		if kept != nil {
			dir.children[child] = kept
		}
	}
	if !wanted && len(dir.children) == 0 {
		return nil, nil
	}
	return &dir, nil
}

// Digest returns a digest of what the sources select: names, owners, modes, links and contents, but not times. It
// reads no content of a Context.
func (c Copy) Digest(ctx context.Context) (digest.Digest, error) {
	d, buffer := digest.SHA256.Digester(), make([]byte, 64<<10)
	for _, s := range c.Sources {
		list, err := c.matches(s)
		if err != nil {
			return "", err
		}
		for _, m := range list {
			fmt.Fprintf(d.Hash(), "source %t\n", s.Extract)
			first := map[*content]string{}
			if err := m.walk(ctx, m.name, func(name string, f *file) error {
				return f.describe(ctx, d.Hash(), name, first, buffer)
			}); err != nil {
				return "", err
			}
		}
	}
	return d.Digest(), nil
}

// walk calls visit for a file and all below it, in the order of their names.
func (f *file) walk(ctx context.Context, name string, visit func(string, *file) error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := visit(name, f); err != nil {
		return fmt.Errorf("%.200q: %w", name, err)
	}
	names, err := f.names()
	for i := 0; i < len(names) && err == nil; i++ {
		err = f.children[names[i]].walk(ctx, path.Join(name, names[i]), visit)
	}
	return err
}

// describe writes a file's line of the digest. first maps each content to the first name that had it, so that hard
// links count.
func (f *file) describe(ctx context.Context, w io.Writer, name string, first map[*content]string, buffer []byte) error {
	capabilities, err := f.capabilities(ctx)
	var sum []byte
	switch c := f.content; {
	case err != nil || c == nil:
	case first[c] != "":
		sum = []byte(first[c])
	case c.image == nil:
		first[c], sum = name, c.sum[:]
	default:
		h := sha256.New()
		err = c.copyTo(ctx, h, buffer)
		first[c], sum = name, h.Sum(nil)
	}
	fmt.Fprintf(w, "%q %c %t %o %d:%d %d:%d %q %q %x\n", name, f.kind, f.implied, f.mode, f.uid, f.gid, f.major,
		f.minor, f.target, capabilities, sum)
	return err
}
