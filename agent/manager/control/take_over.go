package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// surveyTime is how long a take-over waits for one store.
const surveyTime = 15 * time.Second

// usedStore is an off-site store that the swarm writes to.
type usedStore struct {
	file      []byte
	hasBackup bool
	sets      []*state.VolumeSet
}

// usedStores returns the store of the swarm's backups and those of single services, by their files.
func usedStores(v state.View) map[string]*usedStore {
	stores := map[string]*usedStore{}
	storeOf := func(file []byte) *usedStore {
		if stores[string(file)] == nil {
			stores[string(file)] = &usedStore{file: file}
		}
		return stores[string(file)]
	}

	b := v.Cluster().Backups
	if b != nil {
		storeOf(b.Store).hasBackup = true
	}

	for _, s := range v.VolumeSets() {
		var store *usedStore
		if s.Policy.OffSite == state.SwarmStore && b.StoreID() != "" {
			store = storeOf(b.Store)
		} else if secret := v.Secret(s.OffSiteSecret); secret != nil {
			store = storeOf(secret.Spec.Data)
		} else {
			continue
		}
		store.sets = append(store.sets, s)
	}
	return stores
}

// storeSurvey is what the swarm's stores show of other swarms with its ID.
type storeSurvey struct {
	// latest is the latest generation that has claimed any of them.
	latest string
	// hasRival is set if another swarm owns a store, or has written its newest backup.
	hasRival bool
	// epochs has the highest epoch of each set in the stores with a rival. If a store has not answered, the time in
	// milliseconds stands in, which no rival has reached.
	epochs map[string]uint64
	// err is the error of a store that has not answered.
	err error
}

func surveyStores(ctx context.Context, v state.View, now time.Time) storeSurvey {
	found := storeSurvey{epochs: map[string]uint64{}}
	for _, used := range usedStores(v) {
		err := found.add(ctx, v, used)
		if err == nil {
			continue
		}

		found.err = err
		for _, s := range used.sets {
			found.epochs[s.ID] = uint64(max(now.UnixMilli(), 0))
		}
	}
	return found
}

func (found *storeSurvey) add(ctx context.Context, v state.View, used *usedStore) error {
	store, err := snapshot.ParseOffSite(snapshot.ReadOnly(used.file))
	if err != nil {
		return err
	}

	c := v.Cluster()
	listing, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	latest, err := store.LatestGeneration(listing, c.ID)
	if err != nil {
		return err
	}
	found.latest = max(found.latest, latest)

	// A restored swarm expects its predecessor's backups, and continues from that swarm's snapshots.
	_, restored := c.Restored()
	isOurs := latest <= c.Generation()
	if isOurs && used.hasBackup && !restored {
		err := verify.CheckNewest(ctx, store, v)
		isOurs = !errors.Is(err, snapshot.ErrReplaced) && !errors.Is(err, snapshot.ErrForeignBackup)
		if isOurs {
			return err
		}
	}
	if isOurs {
		return nil
	}

	found.hasRival = true
	for _, s := range used.sets {
		if found.epochs[s.ID], err = store.LatestEpoch(ctx, s.ID, snapshot.Keying(s.OwnKey)); err != nil {
			return err
		}
	}
	return nil
}

// takeOver makes the swarm the owner of its off-site stores, and waits for its first backup. One commit decides that,
// and each writer claims a store before its first change. So a take-over completes by itself after an interruption,
// and a restored swarm does not wait for a store that is down.
func (r request) takeOver() (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), firstBackupTime)
	defer cancel()

	if r.view.Cluster() == nil {
		return nil, ErrPreparing
	}
	found := surveyStores(ctx, r.view, r.Now())
	_, restored := r.view.Cluster().Restored()

	switch {
	case restored:
	case found.err != nil:
		return nil, apierr.Conflict("the leader cannot read an off-site store, so nothing has changed: %w", found.err)
	case !found.hasRival:
		return api.TakeOverOutcome{}, nil
	}

	err := r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) { return takeOverOps(v, found, r.Now()) })
	if err != nil {
		return nil, err
	}

	if err := r.claimStores(ctx, found.err); err != nil {
		return api.TakeOverOutcome{Pending: err.Error()}, nil
	}
	return api.TakeOverOutcome{}, nil
}

// takeOverOps begins a generation that follows all others. Each set gets an epoch above its rival's, so that its
// snapshots count as the newest.
func takeOverOps(v state.View, found storeSurvey, now time.Time) ([]state.Op, error) {
	c := v.Cluster().Clone()
	delete(c.Spec.Labels, state.LabelRestored)
	c.BeginGeneration(found.latest, now)
	if c.Backups != nil {
		c.Backups.BackupStatus = state.BackupStatus{} // the leader makes a backup now
	}
	ops := []state.Op{specUpdateOp(c)}

	for _, s := range v.VolumeSets() {
		rival, hasRival := found.epochs[s.ID]
		if !hasRival || !isCurrent(v, s) {
			continue
		}
		if s.Change != nil {
			return nil, apierr.Conflict("%s is being moved or restored: try again when that has ended", s.Name())
		}

		s = s.Clone()
		if rival >= s.Epoch {
			s.Epoch = rival + 1
		}
		for i, stored := range s.Copies {
			if s.Reasons.Of(stored.Err).Code == reason.StoreReplaced {
				s.Copies[i].Err = ""
			}
		}
		ops = append(ops, updateOp(s))
	}
	return ops, nil
}

// isCurrent reports whether a set's holder has the data that the swarm continues with. In a restored swarm, that is so
// only once the set has been restored, which gives it a later epoch than the store has.
func isCurrent(v state.View, s *state.VolumeSet) bool {
	if at, restored := v.Cluster().Restored(); restored {
		holder := v.Node(s.Holder)
		return holder != nil && !holder.CreatedAt.Before(at)
	}
	return !s.Behind()
}

// claimStores claims the stores, and waits for the first backup. It returns first if that is not nil, and
// otherwise its own first failure.
func (r request) claimStores(ctx context.Context, first error) error {
	v := r.cluster.Store().View()
	for _, used := range usedStores(v) {
		claiming, cancel := context.WithTimeout(ctx, surveyTime)
		store, err := snapshot.ParseOffSiteOf(used.file, v.Cluster().ID, v.Cluster().Generation())
		if err == nil {
			err = store.Claim(claiming)
		}
		cancel()
		first = cmp.Or(first, err)
	}

	if first != nil || v.Cluster().Backups == nil {
		return first
	}
	if status := r.awaitBackup(ctx); status.Err != "" {
		return fmt.Errorf("the first backup has failed: %s", status.Err)
	}
	return nil
}

// keepGeneration gives the new spec of a swarm its generation, which is not for users to set. Removing
// state.LabelRestored by hand is a take-over, too.
func keepGeneration(old, next *state.Cluster, now time.Time) {
	delete(next.Spec.Labels, state.LabelGeneration)
	if generation := old.Generation(); generation != "" {
		next.Spec.Labels[state.LabelGeneration] = generation
	}

	_, wasRestored := old.Restored()
	if _, isRestored := next.Restored(); wasRestored && !isRestored {
		next.BeginGeneration("", now)
	}
}
