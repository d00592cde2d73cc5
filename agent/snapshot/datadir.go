package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// DataDir is the path of a node's data directory, for reading its repositories from another process. Nothing there is
// changed or locked, so the node may be running. Its retention does not know of such a reader.
type DataDir string

// String returns the path.
func (d DataDir) String() string { return string(d) }

// sets is the directory in which the node has a directory for each set.
func (d DataDir) sets() string { return filepath.Join(string(d), "snapshots") }

// Open returns the repository of a set, which is only to be read.
func (d DataDir) Open(set string) *Repository {
	r := OpenDir(filepath.Join(d.sets(), set, "repository"), set)
	r.backend = ownDisk{directory{root: r.dir, foreign: true}, filepath.Join(r.dir, "snapshots")}
	return r
}

// Find returns the repository that has one of the directory's Snapshots, like OffSite.Find.
func (d DataDir) Find(_ context.Context, h *Header) (*Repository, error) { return d.Open(h.Set), nil }

// Snapshots returns the snapshots of all sets, like OffSite.Snapshots. It is an error if there is none.
func (d DataDir) Snapshots(ctx context.Context) (headers []Header, unreadable int, err error) {
	sets, err := os.ReadDir(d.sets())
	if errors.Is(err, fs.ErrPermission) {
		return nil, 0, fmt.Errorf("%w: run the command as the node's account", err)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, 0, err
	}
	for _, set := range sets {
		if set.Type().IsRegular() {
			continue
		}
		found, damaged, err := d.Open(set.Name()).list(ctx)
		if err != nil {
			return nil, 0, err
		}
		headers, unreadable = append(headers, found...), unreadable+len(damaged)
	}
	if len(headers)+unreadable == 0 {
		return nil, 0, fmt.Errorf("%s has no snapshots: name the data directory of a node that had a volume with "+
			"copies, or a copy of it", d)
	}
	sortSets(headers)
	return headers, unreadable, nil
}
