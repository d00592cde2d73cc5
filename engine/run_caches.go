package engine

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/build"
	"github.com/meshswarm/meshswarm/engine/build/layer"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// cachesDir has a directory for each cache mount, whose modification time records its last use.
const (
	cachesDir  = "caches"
	cacheFiles = "files"
	cacheSize  = "size" // the bytes of the files, if they have been counted since the last use
)

// cache returns the directory of a cache mount, and makes it if it is new.
func (s *step) cache(ctx context.Context, m build.Mount) (string, error) {
	key := digest.FromString(fmt.Sprintf("%q %d:%d %o %s", m.ID, m.UID, m.GID, m.Mode, s.r.runtimes.ids.Key()))
	if s.Cache != "" { // no key without a stack can collide: its text begins with a quotation mark
		key = digest.FromString(fmt.Sprintf("stack %q %s", s.Cache, key))
	}
	dir := s.r.runtimes.dir.path(cachesDir, key.Encoded()[:32])
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		fresh := filepath.Join(s.c.dir, "cache")
		r := archive.Request{Do: archive.Write, Root: fresh}
		if s.r.runtimes.ids.Single() {
			r.Owner = &archive.Owner{}
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(dir), 0o700), os.Mkdir(fresh, 0o700)); err != nil {
			return "", err
		}
		if err := pipe(func(out io.Writer) (err error) {
			w := tar.NewWriter(out)
			if m.Files != nil {
				err = layer.WriteTree(ctx, w, m.Files, m.Source, cacheFiles)
			}
			h := &tar.Header{Typeflag: tar.TypeDir, Name: cacheFiles, Mode: int64(m.Mode), Uid: m.UID, Gid: m.GID}
			return cmp.Or(err, w.WriteHeader(h), w.Close())
		}, func(in io.Reader) error { return runArchive(s.r.runtimes.ids, r, in, nil) }); err != nil {
			return "", err
		}
		if err := os.Rename(fresh, dir); err != nil {
			return "", err
		}
	}
	err := errors.Join(os.RemoveAll(filepath.Join(dir, cacheSize)), os.Chtimes(dir, time.Time{}, time.Now()))
	return filepath.Join(dir, cacheFiles), err
}

type cacheMount struct {
	dir  string
	used time.Time
	size int64
	// measured is false if the size is not known.
	measured bool
}

// What caches does with the sizes that it has to measure.
const (
	storeSizes  = true
	measureOnly = false
)

// caches returns the cache mounts, the most recently used first. If store is set, it saves the sizes that it measures,
// and no step may run meanwhile.
func (r *runner) caches(store bool) (all []cacheMount) {
	entries, _ := os.ReadDir(r.runtimes.dir.path(cachesDir))
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil {
			continue
		}
		c := cacheMount{dir: r.runtimes.dir.path(cachesDir, entry.Name()), used: info.ModTime()}
		text, _ := os.ReadFile(filepath.Join(c.dir, cacheSize))
		if len(text) == 0 {
			var out bytes.Buffer
			size := archive.Request{Do: archive.Size, Root: c.dir}
			if err := runArchive(r.runtimes.ids, size, nil, &out); err != nil {
				r.log.Warn("measure a cache mount", "err", err)
			} else {
				text = bytes.TrimSpace(out.Bytes())
				if store { // else it is counted again
					_ = os.WriteFile(filepath.Join(c.dir, cacheSize), text, 0o600)
					_ = os.Chtimes(c.dir, time.Time{}, c.used)
				}
			}
		}
		c.size, err = strconv.ParseInt(string(text), 10, 64)
		c.measured = err == nil
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b cacheMount) int { return b.used.Compare(a.used) })
	return all
}

// CachesSize implements build.Runner.
func (r *runner) CachesSize() (total int64) {
	for _, c := range r.caches(measureOnly) {
		total += c.size
	}
	return total
}

// PruneCaches implements build.Runner.
func (r *runner) PruneCaches(limit int64, unusedSince time.Time) (freed int64, err error) {
	var kept int64
	for _, c := range r.caches(storeSizes) {
		fits := c.measured && limit > 0 && kept+c.size <= limit
		if fits && !c.used.Before(unusedSince) {
			kept += c.size
			continue
		}
		// Half a cache must not be used again. The engine removes what is left there when it starts.
		trash := r.runtimes.dir.path("c", "cache-"+newID())
		if failed := cmp.Or(os.Rename(c.dir, trash), userns.RemoveAll(trash)); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		freed += c.size
	}
	return freed, err
}
