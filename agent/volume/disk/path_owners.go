package disk

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// ownersFile, in Config.Dir, has the last result of ownerSeen for each path, for when its containers are gone.
const ownersFile = "owners.json"

// ownerSeen returns whom the containers of the built-in engine see as the owner of the files at a path, while the
// account has a single user. It returns nil for root, and where files have real owners.
func (d *Disk) ownerSeen(ctx context.Context, path string) (*copier.Owner, error) {
	users, err := d.usersOf(ctx, path)
	if err != nil {
		return nil, err
	}

	var seen *copier.Owner
	for _, id := range users {
		found, err := d.api.ContainerInspect(ctx, id)
		if err != nil { // it has been removed
			continue
		}
		if uid, gid, err := engine.SeenOwner(filepath.Dir(found.LogPath)); err == nil {
			seen = &copier.Owner{UID: uid, GID: gid}
			break
		}
	}

	owner := d.rememberOwner(path, seen)
	if owner == (copier.Owner{}) {
		return nil, nil
	}
	return &owner, nil
}

// usersOf returns the IDs of the containers that mount a path. Those that say most about its owner come first.
func (d *Disk) usersOf(ctx context.Context, path string) (ids []string, _ error) {
	bound, err := d.boundPaths(ctx)
	if err != nil {
		return nil, err
	}
	list, err := d.api.ContainerList(ctx, container.ListOptions{All: true})
	if err != nil {
		return nil, reason.Errorf("list containers: %w", err)
	}

	ranks := map[string]int{}
	for _, c := range list {
		for _, m := range c.Mounts {
			source := bound.of(c, m)
			if source == "" || !state.Overlap(source, path) {
				continue
			}
			ranks[c.ID] = max(ranks[c.ID], rank(m.RW, source == path, c.State == container.StateRunning))
		}
		if ranks[c.ID] > 0 {
			ids = append(ids, c.ID)
		}
	}

	slices.SortStableFunc(ids, func(a, b string) int { return cmp.Compare(ranks[b], ranks[a]) })
	return ids, nil
}

// rank returns a positive number, in which each criterion outweighs all that follow it.
func rank(criteria ...bool) int {
	n := 1
	for _, isMet := range criteria {
		n *= 2
		if isMet {
			n++
		}
	}
	return n
}

// rememberOwner records the owner of a path, unless seen is nil, and returns the recorded one.
func (d *Disk) rememberOwner(path string, seen *copier.Owner) copier.Owner {
	d.remembering.Lock()
	defer d.remembering.Unlock()

	file := filepath.Join(d.cfg.Dir, ownersFile)
	var all map[string]copier.Owner
	if jsonfile.Read(file, &all) != nil || all == nil { // the next container says it again
		all = map[string]copier.Owner{}
	}

	if seen != nil && *seen != all[path] {
		all[path] = *seen
		_ = jsonfile.Write(file, all) // a full disk does not prevent the snapshot
	}
	return all[path]
}
