package rehearsal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/snapshot"
	"github.com/meshswarm/meshswarm/raft/state"
)

// sets returns the sets that a recovery would restore from off-site stores, by name.
func (r *run) sets() []*state.VolumeSet {
	sets := slices.DeleteFunc(slices.Clone(r.saved.VolumeSets()), staysOnSite)
	slices.SortFunc(sets, func(a, b *state.VolumeSet) int { return cmp.Compare(a.Name(), b.Name()) })
	return sets
}

func staysOnSite(s *state.VolumeSet) bool {
	return s == nil || len(s.Volumes) == 0 || s.Policy.OffSite == ""
}

// unknownSets names the sets that the running swarm uploads, and that are not among sets.
func (r *run) unknownSets() (names []string) {
	if r.Live == nil {
		return nil
	}
	for _, s := range r.Live.VolumeSets() {
		if !staysOnSite(s) && staysOnSite(r.saved.VolumeSet(s.ID)) {
			names = append(names, "volume "+s.Name())
		}
	}
	return names
}

// storeOf returns the swarm's store, or the one that a service has named.
func (r *run) storeOf(s *state.VolumeSet) (*snapshot.OffSite, error) {
	if s.Policy.OffSite == state.SwarmStore {
		return r.store, nil
	}
	secret := r.saved.Secret(s.OffSiteSecret)
	if secret == nil {
		return nil, fmt.Errorf("the backup has no secret %s", s.Policy.OffSite)
	}
	return snapshot.ParseOffSite(snapshot.ReadOnly(secret.Spec.Data))
}

// checkSet checks a set, and begins again if retention has removed the snapshot while it was read.
func (r *run) checkSet(ctx context.Context, s *state.VolumeSet, p *ownapi.Part) {
	fresh := *p
	err := r.checkSetOnce(ctx, s, p)
	if errors.Is(err, snapshot.ErrNotFound) {
		*p = fresh
		err = r.checkSetOnce(ctx, s, p)
	}
	if errors.Is(err, snapshot.ErrDamaged) {
		fail(p, remedyDamage(s), "%v", err)
	} else if err != nil {
		fail(p, remedyStore, "%v", err)
	}
}

func remedyDamage(s *state.VolumeSet) string {
	return "find out what changes the store's objects, delete a damaged object from the store, upload a new snapshot " +
		"with `meshswarm volume snapshot " + s.Volumes[0] + "`, and remove those that stay damaged with its --remove"
}

func (r *run) checkSetOnce(ctx context.Context, s *state.VolumeSet, p *ownapi.Part) error {
	store, err := r.storeOf(s)
	if err != nil {
		return err
	}
	keep, err := snapshot.ParseKeep(cmp.Or(s.Policy.OffSiteKeep, s.Policy.Keep))
	if err != nil {
		return err
	}
	in, err := store.Inspect(ctx, s.ID, snapshot.Retention{Keep: keep, Now: time.Now()})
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
		fail(p, "`meshswarm volume snapshot "+s.Volumes[0]+"` uploads one, or says why it cannot",
			"%s has no snapshot of it", store)
		return nil
	}
	r.checkNewest(s, in, p)
	if p.Result != ownapi.PartFailed {
		return r.restoreNewest(ctx, s, in, p)
	}
	// A recovery needs only the newest snapshot, so the user wants to know whether the damage affects that.
	var rest ownapi.Part
	if r.restoreNewest(ctx, s, in, &rest) == nil && rest.Result != ownapi.PartFailed {
		p.Notes = append(p.Notes, fmt.Sprintf("snapshot %s still restores, with the data of %s", p.ID, stamp(p.Time)))
	}
	return nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// restoreNewest starts the databases of the newest snapshot, and reads its other volumes.
func (r *run) restoreNewest(ctx context.Context, s *state.VolumeSet, in *snapshot.Inspection, p *ownapi.Part) error {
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
func (r *run) checkNewest(s *state.VolumeSet, in *snapshot.Inspection, p *ownapi.Part) {
	h := &in.Headers[0]
	p.ID, p.Time, p.Bytes = h.ID, cmp.Or(in.Reach.Time, h.Time).UTC(), h.Size
	sent := s.Copy(state.OffSite)
	if r.Live != nil && r.Live.VolumeSet(s.ID) != nil {
		sent = r.Live.VolumeSet(s.ID).Copy(state.OffSite)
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
	if lacking := slices.DeleteFunc(slices.Clone(s.Volumes), h.Has); len(lacking) > 0 {
		fail(p, "upload a new one with `meshswarm volume snapshot "+s.Volumes[0]+"`",
			"the newest snapshot, %s, lacks %s", h.ID, strings.Join(lacking, ", "))
	}
}

// startDatabases starts the databases of a set, and removes the volumes that were read for that from unread.
func (r *run) startDatabases(
	ctx context.Context, s *state.VolumeSet, in *snapshot.Inspection, p *ownapi.Part, unread map[string]string,
) error {
	databases, err := r.databases(ctx, s, in)
	if err != nil {
		return err
	}
	p.Database = len(databases) > 0
	if !p.Database {
		p.OnlyRead = "no database that meshswarm recognizes uses it"
		return nil
	}
	var reasons []string
	for _, d := range databases {
		outcome, err := r.start(ctx, d, in, unread)
		if err != nil {
			return err
		}
		switch {
		case outcome.Failure != "":
			fail(p, "restore it with `meshswarm volume restore "+s.Volumes[0]+" --as NAME` to look at its files, or "+
				"upload a new snapshot with `meshswarm volume snapshot "+s.Volumes[0]+"`", "%s: %s", d.Service(),
				outcome.Failure)
			p.Node = outcome.Node
			return nil
		case outcome.Declined != "":
			reasons = append(reasons, d.Service()+": "+outcome.Declined)
		default:
			p.Node = outcome.Node
		}
	}
	p.OnlyRead = strings.Join(reasons, "; ")
	if p.OnlyRead == "" {
		p.Result = ownapi.PartStarted
	}
	return nil
}

// start starts one database. The error is about reading its snapshot.
func (r *run) start(
	ctx context.Context, d Database, in *snapshot.Inspection, unread map[string]string,
) (Outcome, error) {
	if d.verdict != (Outcome{}) {
		return d.verdict, nil
	}
	if r.Start == nil {
		return Outcome{Declined: "only a swarm starts databases, so run `meshswarm backup --verify` without " +
			"--outside as well"}, nil
	}
	r.Progress("Restoring and starting " + d.Service())
	names := map[string]string{}
	for _, m := range d.Mounts {
		names[m.Source] = m.Source
	}
	var unreadable error
	outcome := r.Start(ctx, d, func(sink snapshot.Sink) error {
		to := &watchedSink{sink: sink}
		err := in.Restore(ctx, names, to)
		if err == nil {
			unreadable = nil // of an attempt with another node
			for name := range names {
				delete(unread, name)
			}
		} else if !to.failed {
			unreadable = err
		}
		return err
	})
	if outcome.Failure != "" && d.mayBeClient() {
		outcome = Outcome{Declined: "its command may not start a server, and " + outcome.Failure}
	}
	return outcome, unreadable
}

// watchedSink tells the errors of a sink from those of the store.
type watchedSink struct {
	sink   snapshot.Sink
	failed bool
}

func (w *watchedSink) note(err error) error {
	w.failed = w.failed || err != nil
	return err
}

func (w *watchedSink) Entry(e *snapshot.Entry) error    { return w.note(w.sink.Entry(e)) }
func (w *watchedSink) Block(i int64, data []byte) error { return w.note(w.sink.Block(i, data)) }
func (w *watchedSink) Hole(i, count int64) error        { return w.note(w.sink.Hole(i, count)) }
func (w *watchedSink) End() error                       { return w.note(w.sink.End()) }

// discard is a sink that needs every block, and keeps none.
type discard struct{}

func (discard) Entry(*snapshot.Entry) error { return nil }
func (discard) Block(int64, []byte) error   { return nil }
func (discard) Hole(int64, int64) error     { return nil }
func (discard) End() error                  { return nil }
