package docker

import (
	"context"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/raft/state"
)

// A volume that starts with files may have several copies in the engine (package seed), but the rest of the swarm sees
// one volume. This file translates between the swarm's name for it and the engine's names for its copies.

// named returns the copy that the swarm knows by a name, or nil if that is an ordinary volume.
func (vc *volumeCopies) named(ctx context.Context, name string) (*seed.Copy, error) {
	if may, err := vc.mayBeCopy(name); !may {
		return nil, err
	}
	inv, err := vc.inventory(ctx)
	if err != nil {
		return nil, err
	}
	return inv.named(name), nil
}

// engineName returns the engine's name for a volume.
func (vc *volumeCopies) engineName(ctx context.Context, name string) (string, error) {
	c, err := vc.named(ctx, name)
	if c == nil {
		return name, err
	}
	return c.Volume, nil
}

// removeNamed removes a volume that no container uses, with its unchanged copies. If another copy has changes of its
// own, that copy stays, and represents the volume from then on.
func (vc *volumeCopies) removeNamed(ctx context.Context, name string, force bool) error {
	c, err := vc.named(ctx, name)
	if err != nil {
		return err
	}
	if c == nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return wrap("remove volume "+name, vc.api.VolumeRemove(ctx, name, force))
	}
	return vc.withLocked(ctx, []seed.Key{c.Of}, func(inv *inventory) error {
		c := inv.named(name)
		if c == nil {
			return nil
		}
		for _, part := range inv.parts(c) {
			if part != c && part.Changed {
				continue
			}
			if err := vc.remove(ctx, inv, part); err != nil {
				return err
			}
		}
		return nil
	})
}

// findChangedFiles returns the files that tasks have changed in some volumes, as state.NodeFindings.ChangedFiles. A
// volume that cannot be read in time gets the single entry ".", so that it does not look unchanged. The node still
// reports its conflicts after the update.
func (vc *volumeCopies) findChangedFiles(ctx context.Context, names []string) (found map[string]map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout/3)
	defer cancel()
	for _, name := range names {
		files, err := vc.changedFiles(ctx, name)
		if err != nil {
			vc.log.Warn("find the files that tasks have changed", "volume", name, "err", err)
			files = map[string]string{".": ""}
		}
		if len(files) == 0 {
			continue
		}
		if found == nil {
			found = map[string]map[string]string{}
		}
		found[name] = files
	}
	return found
}

// changedFiles maps the files that tasks have changed in a volume to their hashes in the seed. The hash is "" for a
// file that is not in the seed. If there are too many, the seed's files are preferred.
func (vc *volumeCopies) changedFiles(ctx context.Context, name string) (map[string]string, error) {
	if may, err := vc.mayBeCopy(name); !may {
		return nil, err
	}
	inv, err := vc.inventory(ctx)
	if err != nil {
		return nil, err
	}
	c := inv.named(name)
	if c == nil || !c.Used {
		return nil, nil
	}
	record, err := vc.records.Record(c)
	if err != nil {
		return nil, err
	}
	comparison := seed.Comparison{
		Seeded: record.Files, MountPoints: c.MountPoints, Limit: len(record.Files) + state.MaxChangedFiles,
	}
	changes, err := vc.changesIn(ctx, inv, c, comparison)
	if err == nil && len(record.Offered) > 0 { // a user may have resolved conflicts
		var unresolved []string
		comparison.Seeded = maps.Clone(record.Files)
		maps.Copy(comparison.Seeded, record.Offered)
		unresolved, err = vc.changesIn(ctx, inv, c, comparison)
		changes = slices.DeleteFunc(changes, func(file string) bool {
			return record.Offered[file].Kind != "" && !slices.Contains(unresolved, file)
		})
	}
	hashes := map[string]string{}
	for _, seeded := range []bool{true, false} {
		for _, file := range changes {
			hash := record.Files[file].Hash
			if (hash != "") == seeded && len(hashes) < state.MaxChangedFiles {
				hashes[file] = hash
			}
		}
	}
	return hashes, err
}

// locate implements Helpers.Locate.
func (vc *volumeCopies) locate(ctx context.Context, name string) (inEngine string, labels map[string]string, _ error) {
	c, err := vc.named(ctx, name)
	if c == nil {
		return name, nil, err
	}
	if c.Version != "" {
		labels = map[string]string{labelSeedVersion: c.Version}
	}
	return c.Volume, labels, nil
}
