package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// lookEvery is how often a holder polls a lease that is in doubt. The Fence cuts the tasks' links without waiting
	// for a poll. steadyLook is the interval for a lease that will outlast it.
	lookEvery, steadyLook = 250 * time.Millisecond, 5 * time.Second
	// pauseAfter is how long a holder is without a lease before it pauses its tasks. A holder that has just restarted
	// needs that time to get a lease.
	pauseAfter = 2 * time.Second
	// A step that has failed is repeated after minRetry, and after twice as long each time up to maxRetry.
	minRetry, maxRetry = time.Second, time.Minute
)

// set is the node's work for one volume set.
type set struct {
	n   *Node
	id  string
	dir string
	log *slog.Logger
	// conns passes the holder's connections to the job that receives a move. receiving holds the ID of that move once
	// the job is ready for them.
	conns     chan moveConn
	receiving atomic.Value
	dirty     chan struct{} // capacity 1: the report has changed
	doubts    chan struct{} // capacity 1: the off-site store may have lost something
	wal       *walState
	// paused is how long the present attempt at a snapshot has paused the writers. Attempts never overlap.
	paused time.Duration

	mu     sync.Mutex
	report state.VolumeSetReport
	faults map[string]reason.Message // by the work that fails
	repo   *snapshot.Repository      // nil until it is needed
	stored chan struct{}             // closed and replaced when the repository gets a snapshot
	taken  taken
	sent   map[string]outcome // by place
	// walCopies holds what was last reported about each place's WAL.
	walCopies map[string]walCopy
	// gaps holds the times that a place was last reported not to restore.
	gaps map[string][]snapshot.Span
	// givenUp has the snapshots that this node has shed to free space.
	givenUp []string
	// unreported is set from a change of the report until the leader has it.
	unreported bool
}

func newSet(n *Node, id string) *set {
	return &set{
		n:      n,
		id:     id,
		dir:    filepath.Join(n.cfg.Dir, id),
		log:    n.log.With("set", id),
		conns:  make(chan moveConn),
		dirty:  make(chan struct{}, 1),
		doubts: make(chan struct{}, 1),
		faults: map[string]reason.Message{},
		stored: make(chan struct{}),
		sent:   map[string]outcome{},

		wal:       newWALState(),
		walCopies: map[string]walCopy{},
		gaps:      map[string][]snapshot.Span{},
	}
}

// view returns the set as it is assigned now, and a channel that is closed when that may have changed. A set that is
// not assigned has no ID.
func (s *set) view() (*state.VolumeSet, <-chan struct{}) {
	a, changed := s.n.assignments()
	v := a.VolumeSets[s.id]
	return &v, changed
}

// job is one kind of work for a set. v is the set as it was assigned when the job began.
type job func(ctx context.Context, v *state.VolumeSet)

// jobs returns what has to run. A job restarts when its name changes, so the name includes all that it depends on.
func (s *set) jobs(v *state.VolumeSet, fenced bool) map[string]job {
	self := s.n.cfg.NodeID
	isMember := holdsOrKeeps(v, self)
	jobs := map[string]job{}
	add := func(j job, name ...any) { jobs[fmt.Sprintln(v.Epoch, name)] = j }
	switch c := v.Change; {
	case c == nil:
	case c.Kind == state.ChangeMove && c.From == self:
		add(s.send, "send", c.ID)
	case c.Kind == state.ChangeMove && c.To == self:
		add(s.receive, "receive", c.ID)
	case c.Kind == state.ChangeFailover && c.To == self:
		add(s.failOver, "fail over", c.ID)
	case c.Kind == state.ChangeRestore && c.To == self && c.Phase == state.PhaseCopying:
		add(s.prepareRestore, "prepare restore", c.ID)
	case c.Kind == state.ChangeRestore && c.To == self && c.Phase == state.PhaseFinishing:
		add(s.restoreInPlace, "restore", c.ID)
	}
	if len(v.Dropped) > 0 && v.Change == nil && isMember {
		add(func(ctx context.Context, _ *state.VolumeSet) { s.prune(ctx) }, "drop", v.Dropped)
	}
	if f := v.FormerOn(self); f != nil && v.InPlace {
		add(s.leaveInPlace, "leave")
	} else if f != nil && (f.Fork || !v.Arriving) {
		add(s.giveUp, "give up", f.Fork, f.Final, f.Volumes)
	}
	if v.Recovered && isMember {
		add(s.tellLater, "later")
	}
	if slices.Contains(v.Keepers, self) && v.Policy.Failover > 0 {
		add(s.keepImages, "images", v.Users)
	}
	if v.Policy.Active() && v.Change == nil && isMember {
		for _, peer := range s.n.up(slices.Concat([]string{v.Holder}, v.Keepers, v.Retired)) {
			if peer != self {
				add(func(ctx context.Context, _ *state.VolumeSet) { s.fetchHistory(ctx, peer) }, "history", peer)
			}
		}
	}
	switch {
	case v.Holder == self && fenced:
		if tasks := s.tasks(v); len(tasks) > 0 && !slices.ContainsFunc(tasks, mustStop) {
			add(s.pause, "pause", v.Volumes)
		}
	case v.Holder == self && v.Open() && v.Policy.Active():
		add(s.takeSnapshots, "snapshots", v.Volumes, v.Users, v.Policy.Every, v.Policy.Pause,
			v.Policy.AutoEvery, v.Policy.AutoPause)
		for _, keeper := range v.Keepers {
			add(func(ctx context.Context, v *state.VolumeSet) { s.copyTo(ctx, v, keeper) }, "copy", keeper)
		}
		if v.Policy.OffSite != "" {
			add(func(ctx context.Context, v *state.VolumeSet) { s.copyTo(ctx, v, state.OffSite) },
				"off-site", v.OwnKey, v.OffSiteSecret, v.Policy.OffSiteEvery, v.Dropped, v.StoreLosses)
			if v.RehearsalFailed {
				add(func(context.Context, *state.VolumeSet) { wakeup.Send(s.doubts) }, "doubt")
			}
		}
		if followsWAL(v) {
			add(s.followWAL, "follow WAL", v.Volumes, v.Policy.WAL)
			for _, keeper := range v.Keepers {
				add(func(ctx context.Context, v *state.VolumeSet) { s.sendWAL(ctx, v, keeper) }, "WAL", keeper)
			}
			if v.Policy.OffSite != "" {
				add(func(ctx context.Context, v *state.VolumeSet) { s.sendWAL(ctx, v, state.OffSite) },
					"WAL off-site", v.OffSiteSecret, v.StoreLosses)
			}
		}
	case slices.Contains(v.Keepers, self) && v.Change == nil:
		add(s.keep, "keep")
	case slices.Contains(v.Retired, self) && !isMember && v.Change == nil:
		add(s.retire, "retire", len(v.Volumes) == 0)
	}
	return jobs
}

// holdsOrKeeps reports whether a node is the holder or a keeper of a set.
func holdsOrKeeps(v *state.VolumeSet, node string) bool {
	return v.Holder == node || slices.Contains(v.Keepers, node)
}

// mustStop reports whether a task was ordered to stop, and has not done so as far as the leader knows.
func mustStop(t state.AssignedTask) bool { return stops(t) && !state.Terminal(t.Task.Status.State) }

func (s *set) tasks(v *state.VolumeSet) []state.AssignedTask {
	a, _ := s.n.assignments()
	return tasksOf(v, a, s.n.cfg.NodeID)
}

// run starts and ends the jobs, until ctx ends or the node has nothing to do with the set any more.
func (s *set) run(ctx context.Context) {
	running := map[string]func(){}
	stopReports := start(ctx, s.sendReports)
	defer func() {
		for _, stop := range running {
			stop()
		}
		stopReports()
		s.n.forget(s.id)
	}()
	served := time.Now() // until when the tasks have served, or are expected to before the next look
	for ctx.Err() == nil {
		v, changed := s.view()
		now, left := time.Now(), s.n.Fence.left(s.id)
		if left > 0 || served.After(now) {
			served = now
		}
		fenced := now.Sub(served) > pauseAfter
		wanted := s.jobs(v, fenced)
		for name, stop := range running {
			if wanted[name] == nil {
				stop()
				delete(running, name)
			}
		}
		var again <-chan time.Time
		err := s.settle(ctx, v)
		isOver := err == nil && v.ID == ""
		if ctx.Err() != nil || isOver {
			return
		}
		s.fault("finish a change of holder", err)
		isHolder := v.Holder == s.n.cfg.NodeID
		arrivedLately := isHolder && v.Last != nil && time.Since(v.Last.Since) <= inexactTime
		if v.Change == nil && !arrivedLately {
			s.fault(restoreExactly, nil)
		}
		s.tellContact(v) // each epoch gets a report, which ends the faults of the last
		if err != nil {
			again = time.After(minRetry)
		} else {
			s.tellTerms(v, fenced)
			for name, j := range wanted {
				if running[name] == nil {
					running[name] = start(ctx, func(ctx context.Context) { j(ctx, v) })
				}
			}
		}
		mayBeFenced := isHolder && (v.Policy.Failover > 0 || v.Change != nil)
		if again == nil && mayBeFenced {
			pause := lookEvery
			if v.Change == nil && left > 2*steadyLook && s.obeysTerms(v) {
				pause = ctxtime.UntilAligned(steadyLook)
				served = now.Add(pause)
			}
			again = time.After(pause)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-again:
		}
	}
}

// obeysTerms reports whether the holder's report already confirms the set's terms.
func (s *set) obeysTerms(v *state.VolumeSet) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.report.Terms == v.Terms
}

// start runs f in a goroutine. stop ends it, and waits for that.
func start(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

var backoff = ctxtime.Backoff{First: minRetry, Max: maxRetry}

// retry calls f until it succeeds or ctx ends. failed gets each error.
func retry(ctx context.Context, f func() error, failed func(error)) {
	for failures := 0; ; failures++ {
		err := f()
		if err == nil || ctx.Err() != nil {
			return
		}
		failed(err)
		if ctxtime.Sleep(ctx, backoff.Pause(failures)) != nil {
			return
		}
	}
}

// tagOf returns the tag of the volumes that a change brings to this node, while they are hidden. A restore appends a
// dot and the ID of the snapshot. A fork's tag has the fork's name instead of a change's ID.
func tagOf(setID, change string) string { return "set." + setID + "." + change }

func parseTag(tag string) (setID, change string, ok bool) {
	parts := strings.Split(tag, ".")
	if len(parts) < 3 || parts[0] != "set" {
		return "", "", false
	}
	return parts[1], parts[2], true
}

// settle commits the hidden volumes of changes that have made this node the holder, and removes those of changes that
// have failed. A new holder then checks that it has all volumes: the old holder removes its own once this node has
// reported.
func (s *set) settle(ctx context.Context, v *state.VolumeSet) (err error) {
	self, d := s.n.cfg.NodeID, s.disk(v)
	isNewHolder := v.Holder == self && v.Arriving
	for _, tag := range d.Sealed() {
		id, change, _ := parseTag(tag)
		isUnderWay := v.Change != nil && v.Change.ID == change
		switch {
		case id != s.id || isUnderWay:
		case isNewHolder:
			err = errors.Join(err, d.Commit(ctx, tag))
		case v.FormerOn(self) != nil:
			failed := d.Commit(ctx, tag)
			if errors.Is(failed, disk.ErrNoVolume) { // it can never be shown, and no task has used what is left of it
				failed = d.Discard(ctx, tag)
			}
			err = errors.Join(err, failed)
		default:
			err = errors.Join(err, d.Discard(ctx, tag))
		}
	}
	if v.FormerOn(self) == nil {
		if gone := os.Remove(filepath.Join(s.dir, forkFile)); !errors.Is(gone, fs.ErrNotExist) {
			err = errors.Join(err, gone)
		}
	}
	if err == nil && isNewHolder {
		_, err = d.Describe(ctx, v.Volumes)
	}
	if isNewHolder && len(v.Volumes) > 0 && errors.Is(err, disk.ErrNoVolume) {
		if v.Last != nil && v.Last.Kind == state.ChangeRestore {
			return reason.Errorf("%w; `meshswarm volume restore %s` brings back the files from before the restore", err,
				v.Volumes[0])
		}
		return reason.Errorf("%w; stop this node with `meshswarm down`: a move is then undone, and after a failover "+
			"`meshswarm volume restore %s` continues on another node", err, v.Volumes[0])
	}
	return err
}

// tellTerms reports, on the holder, that it has the volumes, which terms it obeys, and whether it is fenced. It is
// called after settle has succeeded, and before the jobs of an epoch begin.
func (s *set) tellTerms(v *state.VolumeSet, fenced bool) {
	if v.Holder != s.n.cfg.NodeID {
		return
	}
	terms := s.n.Fence.obeys(s.id)
	var wasFenced bool
	isUnseen := s.hearSelf(v) && s.n.Fence.missesKeeper(s.id)
	s.tell(v, func(r *state.VolumeSetReport) {
		if r.Status == nil { // what was true before a restart stays for now
			r.Status = &state.HolderStatus{Size: v.Status.Size, Pause: v.Status.Pause, Stored: v.Status.Stored}
			r.Status.Every = v.Status.Every
		}
		if !v.Policy.AutoEvery {
			r.Status.Every = 0
		}
		if !v.Policy.Active() {
			r.Status.Err, r.Status.OverBudget = "", false
		}
		s.noteFinalLocked(v, r.Status)
		s.noteAlive(r.Status, isUnseen)
		wasFenced = r.Status.Fenced
		r.Status.Fenced = fenced
		r.Terms = terms
	})
	if fenced && !wasFenced {
		s.log.Warn("this node has no lease for its volumes: their tasks are cut off and paused, because another node "+
			"may replace them", "volumes", v.Volumes)
	} else if wasFenced && !fenced {
		s.log.Info("this node has a lease for its volumes again: their tasks go on", "volumes", v.Volumes)
	}
}
