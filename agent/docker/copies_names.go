package docker

import (
	"context"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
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
