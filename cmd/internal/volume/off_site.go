package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// A manager lists only the snapshots on the nodes. After a recovery those begin anew, and all earlier ones are only in
// the off-site store, so the commands must not make them seem lost.

const onlyNodes = "Without --outside, this command sees only the nodes, and a recovery does not copy older snapshots " +
	"or WAL back to them."

// offSiteSet returns the set of a volume if the catalog is that of the nodes, and the set also has an off-site store.
func (c *catalog) offSiteSet(ctx context.Context, volume string) (set state.VolumeSet, ok bool) {
	if c.store != nil {
		return set, false
	}
	set, err := c.swarm.VolumeSet(ctx, volume)
	return set, err == nil && slices.Contains(set.Places(), state.OffSite)
}

// printOffSite says where the other snapshots are, if a listed set has an off-site store. volume may be "" for all.
func (c *catalog) printOffSite(ctx context.Context, w io.Writer, volume string) {
	asked := map[string]bool{}
	for _, s := range c.snapshots {
		if asked[s.Set] || len(s.Volumes) == 0 {
			continue
		}
		asked[s.Set] = true
		if _, ok := c.offSiteSet(ctx, s.Volumes[0].Name); ok {
			fmt.Fprintf(w, "\n%s\n`%s --outside FILE` lists those in the off-site store.\n", onlyNodes,
				strings.TrimSpace("meshswarm volume snapshots "+volume))
			return
		}
	}
}

// missing returns the error for a snapshot that the catalog lacks.
func (c *catalog) missing(ctx context.Context, volume, id string) error {
	if _, ok := c.offSiteSet(ctx, volume); !ok {
		return noSnapshot(volume, id)
	}
	return fmt.Errorf("volume %s has no snapshot %s on the nodes\n%s\nThe off-site store may have it: add --outside "+
		"FILE. `meshswarm volume snapshots %[1]s --outside FILE` lists its snapshots", volume, id, onlyNodes)
}

// suggestOffSite adds advice on --outside to the nodes' refusal of a time, unless the swarm knows that the off-site
// store lacks it, too. Only the store's file could tell for sure.
func (c *catalog) suggestOffSite(ctx context.Context, volume string, refusal error) error {
	if errors.Is(refusal, errOnlySnapshots) {
		return refusal
	}
	set, hasStore := c.offSiteSet(ctx, volume)
	isPossible := mayHave(set.Copy(state.OffSite), c.until) || isBeforeRecovery(&set, c.until)
	if !hasStore || !isPossible {
		return refusal
	}
	return fmt.Errorf("%w\n%s\nThe off-site store may have that time: add --outside FILE. `meshswarm volume snapshots "+
		"%s --outside FILE` lists the times that it has", refusal, onlyNodes, volume)
}

// isBeforeRecovery reports whether a recovered set was restored to a time or beyond it, and has not been written to the
// store since. Until then, the swarm knows only as much of the store as its backup did.
func isBeforeRecovery(set *state.VolumeSet, at time.Time) bool {
	if !set.Recovered || set.Last == nil {
		return false
	}
	return set.Copy(state.OffSite).Taken.Before(set.Last.Since) && !at.After(set.Last.Taken)
}

func mayHave(c state.VolumeCopy, at time.Time) bool {
	isInGap := at.Sub(c.GapFrom) > snapshot.TimeTolerance && at.Before(c.GapTo)
	return c.Snapshot != "" && !isInGap && at.Sub(c.UpTo(time.Now())) <= snapshot.TimeTolerance
}
