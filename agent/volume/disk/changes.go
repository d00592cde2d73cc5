package disk

import (
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/state"
)

// HasChanged reports whether anything in some volumes and paths of the machine was written, added or removed at or
// after a time. A new owner or mode counts for a file, but not for a directory.
func (d *Disk) HasChanged(ctx context.Context, names, paths []string, since time.Time) (bool, error) {
	return d.find(ctx, names, paths, copier.Request{ModifiedSince: since})
}

// HasFiles reports whether some volumes and paths of the machine have anything but directories.
func (d *Disk) HasFiles(ctx context.Context, names, paths []string) (bool, error) {
	return d.find(ctx, names, paths, copier.Request{AnyFile: true})
}

// find reports whether a copier finds an entry that a request asks for.
func (d *Disk) find(ctx context.Context, names, paths []string, request copier.Request) (bool, error) {
	byName := map[string]string{}
	names = slices.Clone(names)
	for _, path := range paths {
		byName[state.PathVolume(path)] = path
		names = append(names, state.PathVolume(path))
	}
	slices.Sort(names)

	d = d.WithPaths(byName)
	volumes, err := d.Describe(ctx, names)
	if err != nil {
		return false, err
	}

	p, err := d.start(ctx, volumes, readOnly)
	if err != nil {
		return false, err
	}
	defer p.close()

	request.Urgent = true
	if err := p.request(request); err != nil {
		return false, err
	}
	result, err := p.result(ctx)
	return !result.Unchanged, err
}
