package executor

import (
	"context"

	"github.com/meshswarm/meshswarm/agent/worker/seed"
)

// A volume that starts with files may have several versions in the engine (package seed), but the rest of the swarm
// sees one volume. This file translates between the swarm's name for it and the engine's names for its versions.

// named returns the version that the swarm knows by a name, or nil if that is an ordinary volume.
func (vv *volumeVersions) named(ctx context.Context, name string) (*seed.Version, error) {
	if may, err := vv.mayBeVersion(name); !may {
		return nil, err
	}
	inv, err := vv.inventory(ctx)
	if err != nil {
		return nil, err
	}
	return inv.named(name), nil
}

// engineName returns the engine's name for a volume.
func (vv *volumeVersions) engineName(ctx context.Context, name string) (string, error) {
	c, err := vv.named(ctx, name)
	if c == nil {
		return name, err
	}
	return c.Volume, nil
}

// removeNamed removes a volume that no container uses, with its unchanged versions. If another version has changes of
// its own, that version stays, and represents the volume from then on.
func (vv *volumeVersions) removeNamed(ctx context.Context, name string, force bool) error {
	c, err := vv.named(ctx, name)
	if err != nil {
		return err
	}
	if c == nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return wrap("remove volume "+name, vv.api.VolumeRemove(ctx, name, force))
	}
	return vv.withLocked(ctx, []seed.Key{c.Of}, func(inv *inventory) error {
		c := inv.named(name)
		if c == nil {
			return nil
		}
		for _, part := range inv.parts(c) {
			if part != c && part.Changed {
				continue
			}
			if err := vv.remove(ctx, inv, part); err != nil {
				return err
			}
		}
		return nil
	})
}

// compareNow settles a volume without waiting for the periodic check, and reports whether it has only its seed.
func (vv *volumeVersions) compareNow(ctx context.Context, name string) (isUnchanged bool, _ error) {
	c, err := vv.named(ctx, name)
	if c == nil {
		return false, err
	}

	err = vv.withLocked(ctx, []seed.Key{c.Of}, func(inv *inventory) error {
		now := inv.named(name)
		isUnchanged = now != nil && now.HoldsNoData() && !now.Foreign
		return nil
	})
	return isUnchanged, err
}

// locate implements Helpers.Locate.
func (vv *volumeVersions) locate(
	ctx context.Context, name string,
) (inEngine string, labels map[string]string, _ error) {
	c, err := vv.named(ctx, name)
	if c == nil {
		return name, nil, err
	}
	if c.SeedID != "" {
		labels = map[string]string{labelSeedVersion: c.SeedID}
	}
	return c.Volume, labels, nil
}
