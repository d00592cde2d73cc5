package verify

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// Right after a deploy or the setup of backups, the store lacks data that is on its way. That is no bad backup, so a
// rehearsal in a swarm waits for it.

const (
	// arrivalTime is how long a rehearsal waits for first uploads.
	arrivalTime = 5 * time.Minute
	// stateLag is how long the leader may take to back up a change of the state. After a failure it takes retryLag.
	stateLag, retryLag = 30 * time.Second, 2 * time.Minute
	pollEvery          = 2 * time.Second
)

// awaitArrivals waits until nothing is on its way to the stores, or for arrivalTime. It sets r.live.
func (r *run) awaitArrivals(ctx context.Context) {
	if r.Live == nil {
		return
	}

	var told string
	lacking := map[string]bool{}
	for began := time.Now(); ; {
		r.live = new(r.Live())
		if _, restored := r.live.Cluster().Restored(); restored { // it uploads nothing
			return
		}

		names := strings.Join(r.arriving(ctx, lacking), ", ")
		if names == "" || time.Since(began) > arrivalTime {
			return
		}

		if names != told {
			r.Progress("Waiting for the first upload of " + names)
			told = names
		}
		if ctxtime.Sleep(ctx, pollEvery) != nil {
			return
		}
	}
}

// arriving names what the running swarm is about to upload for the first time. lacking remembers the answers of
// lacksVolumes.
func (r *run) arriving(ctx context.Context, lacking map[string]bool) (names []string) {
	for _, found := range r.liveGaps() {
		g := api.Gap(found)
		isItsLostNode := func(n *state.Node) bool { return n.Name() == g.Node && !n.Answers() }
		isComing := g.IsArriving() || g.Pending // the leader repeats an upload that has failed
		if isComing && !slices.ContainsFunc(r.live.Nodes(), isItsLostNode) {
			names = append(names, withCause(g.Where(), g.Err))
		}
	}

	for _, s := range offSiteSets(*r.live) {
		needed := neededVolumes(*r.live, s)
		if len(needed) == 0 || !r.live.Node(s.Holder).Answers() {
			continue
		}

		sent := s.ConfirmedCopy(state.OffSite)
		key := strings.Join(append([]string{s.ID, sent.Snapshot}, needed...), " ")
		if _, known := lacking[key]; !known {
			lacking[key] = sent.Snapshot == "" || r.lacksVolumes(ctx, s, needed)
		}
		if lacking[key] {
			names = append(names, withCause(partOf(s).Title(), cmp.Or(s.Status.Err, sent.Err)))
		}
	}

	return names
}

func withCause(name, err string) string {
	if err == "" {
		return name
	}
	return name + " (" + err + ")"
}

// lacksVolumes reports whether volumes have joined a set since its newest off-site snapshot. It leaves all other
// trouble to the check of the set.
func (r *run) lacksVolumes(ctx context.Context, s *state.VolumeSet, volumes []string) bool {
	store, err := r.storeOf(*r.live, s)
	if err != nil {
		return false
	}

	h, err := store.Newest(ctx, s.ID)
	r.stopIfBusy(err)
	return h != nil && slices.ContainsFunc(volumes, func(name string) bool { return !h.Has(name) })
}

// checkCurrentState is checkState that waits for a backup which knows all that the running swarm has uploaded.
// Otherwise a rehearsal right after a deploy, or with a stale backup, would pass without that.
func (r *run) checkCurrentState(ctx context.Context, p *api.Part) (opened bool) {
	fresh := *p
	limit := stateLag

	for waited := time.Duration(0); ; waited += pollEvery {
		*p = fresh
		opened = r.checkState(ctx, p)
		if !opened || p.Result == api.PartFailed || r.live == nil {
			return opened
		}

		unknown := r.unknownUploads()
		if len(unknown) == 0 && !slices.ContainsFunc(r.onlySavedGaps(), state.BackupGap.IsMissing) {
			return true
		}

		if b := r.Live().Cluster().Backups; b != nil && b.Err != "" {
			limit = retryLag
		}
		if waited == 0 {
			r.Progress("Waiting for a backup of the swarm's last changes")
		}
		if waited < limit && ctxtime.Sleep(ctx, pollEvery) == nil {
			continue
		}

		if len(unknown) > 0 {
			fail(p, "see `meshswarm status` for why there is no newer one", "the newest backup, %s, does not know "+
				"that the store has %s", p.ID, strings.Join(unknown, ", "))
		}
		return true
	}
}

// unknownUploads names the sets and images that the running swarm uploads, and that the saved state does not know.
func (r *run) unknownUploads() (names []string) {
	for _, s := range offSiteSets(*r.live) {
		saved := r.saved.VolumeSet(s.ID)
		isUnknown := func(volume string) bool { return staysOnSite(saved) || !slices.Contains(saved.Volumes, volume) }
		if slices.ContainsFunc(neededVolumes(*r.live, s), isUnknown) {
			names = append(names, partOf(s).Title())
		}
	}

	live, saved := namedImages(*r.live), namedImages(r.saved)
	for _, name := range slices.Sorted(maps.Keys(live)) {
		if saved[name].ID == "" {
			names = append(names, "image "+name)
		}
	}

	return names
}
