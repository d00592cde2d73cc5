package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// hasOnlyCopy reports whether a keeper stores the only copy of a replicated volume, apart from the holder's own data.
// An off-site backup counts only if no other node is about to receive a copy.
func hasOnlyCopy(s *state.VolumeSet, keeper string) bool {
	hasCopy := func(place string) bool { return s.ConfirmedCopy(place).Snapshot != "" }
	if !s.Policy.Active() || !slices.Contains(s.Keepers, keeper) || !hasCopy(keeper) {
		return false
	}
	others := otherKeepers(s, keeper)
	if len(others) == 0 && (s.Problem != "" || s.Policy.Copies == 0) {
		return !hasCopy(state.OffSite)
	}
	return !slices.ContainsFunc(others, hasCopy)
}

func otherKeepers(s *state.VolumeSet, keeper string) []string {
	return slices.DeleteFunc(slices.Clone(s.Keepers), func(id string) bool { return id == keeper })
}

// onlyCopy is a volume set whose only copy is on a drained node. It is also the error of a drain that gives up.
type onlyCopy struct {
	*state.VolumeSet
	// obstacle is why no other node receives a copy at present, or "". isFinal is set if no copy is even being tried.
	obstacle string
	isFinal  bool
}

func newOnlyCopy(s *state.VolumeSet, keeper string, holderIsUp bool) *onlyCopy {
	c, others := &onlyCopy{VolumeSet: s}, otherKeepers(s, keeper)
	switch {
	case !holderIsUp:
		c.obstacle, c.isFinal = "is on a node that is down", true
	case s.Arriving || s.Change != nil:
	case len(others) == 0:
		c.obstacle, c.isFinal = cmp.Or(s.Problem, "has no other keeper"), true
	case s.Status.Err != "":
		c.obstacle = "has a problem with its snapshots: " + s.Status.Err
	case !slices.ContainsFunc(others, func(id string) bool { return s.Copy(id).Err == "" }):
		c.obstacle = "cannot be copied: " + s.Copy(others[0]).Err
	}
	return c
}

// findOnlyCopy returns a volume set whose only copy is on a node, or nil. It prefers a set that is being copied.
func findOnlyCopy(ctx context.Context, own *client.Client, id string, sets []*state.VolumeSet) (*onlyCopy, error) {
	var found *onlyCopy
	for _, s := range sets {
		if found != nil && found.obstacle == "" {
			break // it is being copied
		}
		if !hasOnlyCopy(s, id) {
			continue
		}
		holder, _, err := own.NodeInspectWithRaw(ctx, s.Holder)
		if err != nil && !errdefs.IsNotFound(err) {
			return nil, err
		}
		found = newOnlyCopy(s, id, err == nil && holder.Status.State != swarm.NodeStateDown)
	}
	return found, nil
}

// patience returns how long the obstacle may last before the drain gives up.
func (c *onlyCopy) patience() time.Duration {
	if c.isFinal {
		return stuckTime
	}
	return silentTime
}

func (c *onlyCopy) Error() string {
	return fmt.Sprintf("the node is drained and can be rebooted, but do not remove it: it has the only copy of volume "+
		"%s, which %s", c.Name(), output.Printable(c.obstacle))
}

// onlyCopiesOn returns a warning for each replicated volume whose only copy is on a node. Like dataOn, it ignores
// errors, which the removal then reports.
func onlyCopiesOn(ctx context.Context, c *client.Client, name string) (warnings []string) {
	stats, err := api.New(c).Stats(ctx)
	if err != nil || len(stats.VolumeSets) == 0 {
		return nil
	}
	id, err := command.NodeID(ctx, c, name)
	if err != nil {
		return nil
	}
	for _, s := range stats.VolumeSets {
		if hasOnlyCopy(s, id) && s.ConfirmedCopy(state.OffSite).Snapshot == "" {
			warnings = append(warnings, fmt.Sprintf("WARNING: %s: it had the only copy of volume %s, which is "+
				"unprotected until `meshswarm volume ls` shows another", name, s.Name()))
		}
	}
	return warnings
}
