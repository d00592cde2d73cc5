package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// offSiteSets returns the sets that a recovery would restore from off-site stores, by name.
func offSiteSets(v state.View) []*state.VolumeSet {
	sets := slices.DeleteFunc(slices.Clone(v.VolumeSets()), staysOnSite)
	slices.SortStableFunc(sets, func(a, b *state.VolumeSet) int { return cmp.Compare(a.Name(), b.Name()) })
	return sets
}

func staysOnSite(s *state.VolumeSet) bool {
	return s == nil || len(s.Volumes) == 0 || s.Policy.OffSite == ""
}

// partOf returns the part of the report for a set, without a result.
func partOf(s *state.VolumeSet) api.Part {
	p := api.Part{Kind: api.PartVolumes, Name: s.Name(), Set: s.ID}
	if s.InPlace {
		p.Name += " on " + s.HolderName
	}
	return p
}

// command returns a subcommand of `meshswarm volume` for a set, in backquotes. Viewers see it, so it has no path.
func command(verb string, s *state.VolumeSet, flags ...string) string {
	ref := s.Volumes[0]
	if s.InPlace {
		ref += "@" + s.HolderName
	}

	words := append([]string{"meshswarm volume", verb, ref}, flags...)
	return "`" + strings.Join(words, " ") + "`"
}

// storeOf returns the swarm's store, or the one that a service has named.
func (r *run) storeOf(v state.View, s *state.VolumeSet) (*snapshot.OffSite, error) {
	if s.Policy.OffSite == state.SwarmStore {
		return r.store, nil
	}
	secret := v.Secret(s.OffSiteSecret)
	if secret == nil {
		return nil, fmt.Errorf("the backup has no secret %s", s.Policy.OffSite)
	}
	return snapshot.ParseOffSite(snapshot.ReadOnly(secret.Spec.Data))
}

// checkSet checks a set, and begins again if retention has removed the snapshot while it was read.
func (r *run) checkSet(ctx context.Context, s *state.VolumeSet, p *api.Part) {
	fresh := *p
	err := r.checkSetOnce(ctx, s, p)
	if errors.Is(err, snapshot.ErrNotFound) {
		*p = fresh
		clear(r.inspected)
		err = r.checkSetOnce(ctx, s, p)
	}

	r.stopIfBusy(err)
	if errors.Is(err, snapshot.ErrDamaged) {
		fail(p, remedyDamage(s), "%v", err)
	} else if err != nil {
		fail(p, remedyStore, "%v", err)
	}

	if p.Result == api.PartFailed && len(neededVolumes(r.saved, s)) == 0 {
		for _, failure := range p.Failures {
			p.Notes = append(p.Notes, "a recovery can do without this cache: "+failure)
		}
		p.Result = api.PartRead
		p.Failures, p.Remedy = nil, ""
	}
}

func remedyDamage(s *state.VolumeSet) string {
	return "find out what changes the store's objects, delete a damaged object from the store, upload a new snapshot " +
		"with " + command("snapshot", s) + ", and remove those that stay damaged with its --remove"
}

// inspect returns what its store has of a set.
func (r *run) inspect(ctx context.Context, s *state.VolumeSet) (*snapshot.Inspection, error) {
	if in := r.inspected[s.ID]; in != nil {
		return in, nil
	}

	store, err := r.storeOf(r.saved, s)
	if err != nil {
		return nil, err
	}
	keep, err := snapshot.ParseKeep(cmp.Or(s.Policy.OffSiteKeep, s.Policy.Keep))
	if err != nil {
		return nil, err
	}
	return store.Inspect(ctx, s.ID, snapshot.Retention{Keep: keep, Now: time.Now()})
}

func (r *run) checkSetOnce(ctx context.Context, s *state.VolumeSet, p *api.Part) error {
	in, err := r.inspect(ctx, s)
	if err != nil {
		return err
	}
	p.Spans = in.Spans
	for _, gap := range in.Gaps {
		p.Notes = append(p.Notes, fmt.Sprintf("it cannot be restored to a time between %s and %s", stamp(gap.From),
			stamp(gap.To)))
	}
	for _, damage := range in.Damage {
		fail(p, remedyDamage(s), "%s", damage)
	}
	if len(in.Headers) == 0 {
		fail(p, command("snapshot", s)+" uploads one, or says why it cannot", "the store has no snapshot of it")
		return nil
	}
	r.checkNewest(s, in, p)
	if p.Result != api.PartFailed {
		return r.restoreNewest(ctx, s, in, p)
	}
	// A recovery needs only the newest snapshot, so the user wants to know whether the damage affects that.
	var rest api.Part
	if r.restoreNewest(ctx, s, in, &rest) == nil && rest.Result != api.PartFailed {
		p.Notes = append(p.Notes, fmt.Sprintf("snapshot %s still restores, with the data of %s", p.ID, stamp(p.Time)))
	}
	return nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// restoreNewest starts the databases of the newest snapshot, and reads its other volumes.
func (r *run) restoreNewest(ctx context.Context, s *state.VolumeSet, in *snapshot.Inspection, p *api.Part) error {
	unread := map[string]string{}
	for _, v := range in.Headers[0].Volumes {
		unread[v.Name] = v.Name
	}
	if err := r.startDatabases(ctx, s, in, p, unread); err != nil || len(unread) == 0 {
		return err
	}
	return in.Restore(ctx, unread, discard{})
}

// checkNewest describes the newest snapshot, and compares the store with what the holder has reported as uploaded.
func (r *run) checkNewest(s *state.VolumeSet, in *snapshot.Inspection, p *api.Part) {
	h := &in.Headers[0]
	p.ID, p.Time, p.Bytes = h.ID, cmp.Or(in.Reach.Time, h.Time).UTC(), h.Size
	sent := s.Copy(state.OffSite)
	if r.live != nil && r.live.VolumeSet(s.ID) != nil {
		sent = r.live.VolumeSet(s.ID).Copy(state.OffSite)
	}
	isListed := slices.ContainsFunc(in.Headers, func(h snapshot.Header) bool { return h.ID == sent.Snapshot })
	if sent.Snapshot != "" && !isListed && h.Time.Before(sent.Taken) {
		fail(p, remedyDamage(s), "the newest snapshot, %s of %s, is missing", sent.Snapshot, stamp(sent.Taken))
	}
	if len(in.Damage) == 0 && sent.Following && sent.WAL.After(in.Latest) { // otherwise WAL may be an estimate
		fail(p, remedyDamage(s), "the end of the WAL is missing: it was uploaded until %s, and ends at %s",
			stamp(sent.WAL), stamp(in.Latest))
	}
	if sent.Snapshot == h.ID && sent.Taken.After(p.Time) { // the files had not changed by then
		p.Time = sent.Taken.UTC()
	}
	for _, volume := range slices.DeleteFunc(neededVolumes(r.saved, s), h.Has) {
		fail(p, "upload a new one with "+command("snapshot", s), "the newest snapshot, %s, lacks %s", h.ID,
			s.Member(volume))
	}
}

// discard is a sink that needs every block, and keeps none.
type discard struct{}

func (discard) Entry(*snapshot.Entry) error { return nil }
func (discard) Block(int64, []byte) error   { return nil }
func (discard) Hole(int64, int64) error     { return nil }
func (discard) End() error                  { return nil }
