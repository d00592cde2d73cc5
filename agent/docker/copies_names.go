package docker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Outside the node, a volume with copies is one volume. This file translates between its name and theirs.

// public returns the volumes by the names that the swarm knows, and their users. The users of all copies of a volume
// count as its own.
func (inv *inventory) public() ([]*volume.Volume, map[string][]volumeUser) {
	var volumes []*volume.Volume
	users := map[string][]volumeUser{}
	for _, v := range inv.volumes {
		c := inv.copies[v.Name]
		if c == nil || c.Adopted {
			volumes = append(volumes, v)
			users[v.Name] = inv.users[v.Name]
			continue
		}
		renamed := *v
		renamed.Name = inv.publicName(c)
		if renamed.Name == "" {
			continue
		}
		if c.Fork != "" {
			renamed.Labels = map[string]string{LabelForkOf: cmp.Or(c.Of.Name, c.Volume)}
			maps.Copy(renamed.Labels, v.Labels)
			delete(renamed.Labels, state.LabelProjectPath)
		}
		volumes = append(volumes, &renamed)
		for _, part := range inv.parts(c) {
			users[renamed.Name] = append(users[renamed.Name], inv.users[part.Volume]...)
		}
	}
	slices.SortFunc(volumes, func(a, b *volume.Volume) int { return cmp.Compare(a.Name, b.Name) })
	return volumes, users
}

// parts returns the copies that make up the volume that c stands for.
func (inv *inventory) parts(c *seed.Copy) seed.Copies {
	if c.Fork != "" || c.Adopted {
		return seed.Copies{c}
	}
	return slices.DeleteFunc(inv.of(c.Of), func(part *seed.Copy) bool { return part.Adopted })
}

func (inv *inventory) remove(c *seed.Copy) {
	delete(inv.copies, c.Volume)
	inv.volumes = slices.DeleteFunc(inv.volumes, func(v *volume.Volume) bool { return v.Name == c.Volume })
}

// volumes lists the volumes by the names that the swarm knows, and which containers use each.
func (e *Executor) volumes(ctx context.Context) ([]*volume.Volume, map[string][]volumeUser, error) {
	inv, err := e.inventory(ctx)
	if err != nil {
		return nil, nil, err
	}
	volumes, users := inv.public()
	return volumes, users, nil
}

// namedCopy returns the copy that the swarm knows by a name, or nil if that is an ordinary volume.
func (e *Executor) namedCopy(ctx context.Context, name string) (*seed.Copy, error) {
	if may, err := e.mayBeCopy(name); !may {
		return nil, err
	}
	inv, err := e.inventory(ctx)
	if err != nil {
		return nil, err
	}
	return inv.named(name), nil
}

// engineName returns the engine's name for a volume.
func (e *Executor) engineName(ctx context.Context, name string) (string, error) {
	c, err := e.namedCopy(ctx, name)
	if c == nil {
		return name, err
	}
	return c.Volume, nil
}

// removeNamed removes a volume without containers. It keeps a copy with other changes, which then stands for it.
func (e *Executor) removeNamed(ctx context.Context, name string, force bool) error {
	c, err := e.namedCopy(ctx, name)
	if err != nil {
		return err
	}
	if c == nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return wrap("remove volume "+name, e.api.VolumeRemove(ctx, name, force))
	}
	return e.withCopies(ctx, []seed.Key{c.Of}, func(inv *inventory) error {
		c := inv.named(name)
		if c == nil {
			return nil
		}
		for _, part := range inv.parts(c) {
			if part != c && part.Changed {
				continue
			}
			if err := e.removeCopy(ctx, inv, part); err != nil {
				return err
			}
		}
		return nil
	})
}

// Locate returns the engine's name for a volume, and labels that a move or a snapshot of it should carry.
func (e Helpers) Locate(ctx context.Context, name string) (inEngine string, labels map[string]string, _ error) {
	c, err := e.namedCopy(ctx, name)
	if c == nil {
		return name, nil, err
	}
	if c.Version != "" {
		labels = map[string]string{labelSeedVersion: c.Version}
	}
	return c.Volume, labels, nil
}

// MakeRoom removes the volume with a name if no task has changed it or runs with it, so that another can arrive.
func (e Helpers) MakeRoom(ctx context.Context, name string) error {
	c, err := e.namedCopy(ctx, name)
	if c == nil || c.Foreign || c.Changed {
		return err
	}
	return e.withCopies(ctx, []seed.Key{c.Of}, func(inv *inventory) error {
		all := inv.of(c.Of)
		if slices.ContainsFunc(all, func(c *seed.Copy) bool { return !c.IsDisposable() }) {
			return nil
		}
		if err := e.freeVolume(ctx, name, true); err != nil {
			return fmt.Errorf("replace the unchanged volume: %w", err)
		}
		for _, c := range all {
			if err := e.dispose(ctx, inv, c); err != nil {
				return err
			}
		}
		return nil
	})
}

// paths returns the kept volumes, the forks and the conflicts. The newest come first.
func (inv *inventory) paths() (paths []state.DataPath) {
	for _, c := range inv.sorted() {
		name, v := inv.publicName(c), inv.volume(c.Volume)
		if name == "" || v == nil {
			continue
		}
		p := state.DataPath{Path: c.Target, Volume: name, Service: c.Service, Slot: c.Slot}
		if created := createdAt(v); !created.IsZero() {
			p.Created = created.Unix()
		}
		switch {
		case c.Fork != "":
			p.Kind = state.PathFork
			paths = append(paths, p)
		case c.Of.Name == "":
			p.Kind, p.Renewal, p.Unused = state.PathKept, c.Of.Renewal, c.HoldsNoData()
			p.Provisional = p.Unused && c.NeedsLook()
			paths = append(paths, p)
		default:
			for _, file := range c.Conflicts {
				p.Kind, p.Path = state.PathConflict, c.PathOf(file)
				paths = append(paths, p)
			}
		}
	}
	slices.SortStableFunc(paths, func(a, b state.DataPath) int { return cmp.Compare(b.Created, a.Created) })
	return paths
}

// findChangedFiles returns state.NodeFindings.ChangedFiles. A volume that cannot be read in time has only the entry
// ".", so that it does not pass for unchanged. The node still reports its conflicts after the update.
func (e *Executor) findChangedFiles(ctx context.Context, names []string) (found map[string]map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout/3)
	defer cancel()
	for _, name := range names {
		files, err := e.changedFiles(ctx, name)
		if err != nil {
			e.log.Warn("find the files that tasks have changed", "volume", name, "err", err)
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

// changedFiles returns an entry of state.NodeFindings.ChangedFiles.
func (e *Executor) changedFiles(ctx context.Context, name string) (map[string]string, error) {
	if may, err := e.mayBeCopy(name); !may {
		return nil, err
	}
	inv, err := e.inventory(ctx)
	if err != nil {
		return nil, err
	}
	c := inv.named(name)
	if c == nil || !c.Used {
		return nil, nil
	}
	record, err := e.seeds.Record(c)
	if err != nil {
		return nil, err
	}
	comparison := seed.Comparison{
		Seeded: record.Files, MountPoints: c.MountPoints, Limit: len(record.Files) + state.MaxChangedFiles,
	}
	changes, err := e.changesIn(ctx, inv, c, comparison)
	if err == nil && len(record.Offered) > 0 { // a user may have resolved conflicts
		var unresolved []string
		comparison.Seeded = maps.Clone(record.Files)
		maps.Copy(comparison.Seeded, record.Offered)
		unresolved, err = e.changesIn(ctx, inv, c, comparison)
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
