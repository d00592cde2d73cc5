package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeDisk has volumes that are only names. Each has one file, whose content differs from capture to capture.
type fakeDisk struct {
	Disk // the rest is not called

	mu       sync.Mutex
	captures int
	still    bool // the file stays as it is
	fail     error
	pause    time.Duration // of each capture
	stretch  *disk.Stretch // of the last one
	paused   bool
	missing  error // of Describe
	removed  bool  // the engine has lost the sealed volumes
	sealed   []string
	looks    int // the calls of Sealed
	settled  []string
	postgres fakePostgres
	restored string // all blocks of new volumes
}

func (d *fakeDisk) with(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

func (d *fakeDisk) Describe(_ context.Context, names []string) (out []disk.Volume, err error) {
	d.with(func() { err = d.missing })
	for _, name := range names {
		out = append(out, disk.Volume{Name: name})
	}
	return out, err
}

func (d *fakeDisk) Capture(_ context.Context, o disk.CaptureOptions, sink snapshot.Sink) (c disk.Captured, err error) {
	var data []byte
	var found snapshot.Postgres
	d.with(func() {
		found = d.postgres.found
		if !d.still {
			d.captures++
		}
		data, err = fmt.Appendf(nil, "capture %d", d.captures), d.fail
		c.Pause, d.stretch = d.pause, o.Stretch
	})
	if err != nil {
		return c, err
	}
	if o.BeforePause != nil {
		o.BeforePause(found)
	}
	err = errors.Join(
		sink.Entry(&snapshot.Entry{Path: o.Volumes[0], Type: snapshot.Dir}),
		sink.Entry(&snapshot.Entry{Path: o.Volumes[0] + "/file", Type: snapshot.File, Size: int64(len(data))}),
		sink.Block(0, data))
	for _, dir := range found.Dirs {
		err = errors.Join(err, sink.Entry(&snapshot.Entry{Path: dir + "/global", Type: snapshot.Dir}),
			sink.Entry(&snapshot.Entry{Path: dir + "/global/pg_control", Type: snapshot.File}))
	}
	return disk.Captured{Time: time.Now(), Pause: c.Pause, Size: int64(len(data))}, errors.Join(err, sink.End())
}

func (d *fakeDisk) Pause(context.Context, []string) (func(), error) {
	d.with(func() { d.paused = true })
	return func() { d.with(func() { d.paused = false }) }, nil
}

func (d *fakeDisk) Sealed() (tags []string) {
	d.with(func() {
		tags = slices.Clone(d.sealed)
		d.looks++
	})
	return tags
}

func (d *fakeDisk) settle(how, tag string) error {
	d.with(func() {
		d.sealed = slices.DeleteFunc(d.sealed, func(t string) bool { return t == tag })
		d.settled = append(d.settled, how)
	})
	return nil
}

func (d *fakeDisk) Commit(_ context.Context, tag string) error {
	if d.removed {
		return disk.ErrNoVolume
	}
	return d.settle("commit", tag)
}

func (d *fakeDisk) Discard(_ context.Context, tag string) error { return d.settle("discard", tag) }

func (d *fakeDisk) Create(_ context.Context, tag string, _ []disk.Volume) (Incoming, error) {
	return &fakeIncoming{disk: d, tag: tag}, nil
}

type fakeIncoming struct {
	disk *fakeDisk
	tag  string
}

func (*fakeIncoming) Entry(*snapshot.Entry) error { return nil }
func (*fakeIncoming) Hole(int64, int64) error     { return nil }
func (*fakeIncoming) Note() string                { return "no owners" }
func (*fakeIncoming) End() error                  { return nil }
func (*fakeIncoming) Close() error                { return nil }

func (in *fakeIncoming) Block(_ int64, data []byte) error {
	in.disk.with(func() { in.disk.restored += string(data) })
	return nil
}

func (in *fakeIncoming) Seal() error {
	in.disk.with(func() { in.disk.sealed = append(in.disk.sealed, in.tag) })
	return nil
}

// testSwarm is four nodes on addresses of the loopback device, and a leader that stores their reports of one set.
type testSwarm struct {
	t     *testing.T
	nodes map[string]*Node
	disks map[string]*fakeDisk

	mu       sync.Mutex
	set      *state.VolumeSet
	assigned state.Assignments
	ports    map[netip.Addr]string
	// silent is set while the leader and the keepers promise nothing. left is the leader's answer in a failover.
	silent bool
	left   time.Duration
	// These are the results of Config's functions.
	exec, save, prefetch error
	prefetches           int
	offSite              string
	asked                bool      // for offSite
	noKey                []error   // the keeper gets these first
	starting             int       // how often the tasks are still found not to be healthy
	runningSince         time.Time // after that; zero for long ago
}

func newTestSwarm(t *testing.T, change func(*state.VolumeSet)) *testSwarm {
	w := &testSwarm{
		t: t, nodes: map[string]*Node{}, disks: map[string]*fakeDisk{}, ports: map[netip.Addr]string{},
		assigned: holding(nil),
	}
	w.set = new(w.assigned.VolumeSets["s"])
	w.set.Keepers, w.set.Obeyed = []string{"keeper"}, state.Lease{}
	w.set.Policy = state.CopyPolicy{Copies: 1, Every: 20 * time.Millisecond, Keep: "last=2"}
	for i, id := range []string{"self", "keeper", "manager", "other"} {
		addr := netip.AddrFrom4([4]byte{127, 0, 0, byte(i + 2)})
		node := state.AssignedNode{ID: id, Hostname: id, Mesh: state.MeshIdentity{Addr: addr}}
		if id == "manager" {
			node.ControlAddr = "manager:2377"
		}
		w.assigned.Nodes[id] = node
		w.add(id, addr)
	}
	w.update(change)
	for _, n := range w.nodes {
		t.Cleanup(start(t.Context(), n.Fence.Run))
		t.Cleanup(start(t.Context(), func(ctx context.Context) {
			if err := n.Run(ctx); err != nil {
				t.Error(err)
			}
		}))
	}
	return w
}

func (w *testSwarm) with(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *testSwarm) add(id string, addr netip.Addr) {
	ln, err := net.Listen("tcp", addr.String()+":0")
	if err != nil {
		w.t.Fatal(err)
	}
	w.ports[addr], w.disks[id] = ln.Addr().String(), &fakeDisk{}
	w.nodes[id] = New(Config{
		NodeID: id, Dir: w.t.TempDir(), Disk: w.disks[id], Logger: slog.New(slog.DiscardHandler),
		Listen: func() (net.Listener, error) { return ln, nil },
		Dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: addr.AsSlice()}}
			var port string
			w.with(func() { port = w.ports[to.Addr()] })
			return dialer.DialContext(ctx, "tcp", port)
		},
		Leader: func(_ context.Context, q lease.Question) (a lease.Answer, _ error) {
			w.with(func() {
				a.Left = w.left
				if !w.silent {
					a.Promised = []string{"s"}
				}
			})
			return a, nil
		},
		Report: func(_ context.Context, r state.VolumeSetReport) error {
			w.update(func(s *state.VolumeSet) { *s = *s.WithReport(id, r, time.Now()) })
			return nil
		},
		Save: func() (err error) { w.with(func() { err = w.save }); return err },
		Exec: func(context.Context, string, string) (err error) { w.with(func() { err = w.exec }); return err },
		Prefetch: func(context.Context, string) (err error) {
			w.with(func() { w.prefetches++; err = w.prefetch })
			return err
		},
		OffSite: func(_ context.Context, set string) (grant []byte, err error) {
			w.with(func() {
				grant, w.asked = grantOf(w.offSite, set), true
				if id == "keeper" && len(w.noKey) > 0 {
					err, w.noKey = w.noKey[0], w.noKey[1:]
				}
			})
			return grant, err
		},
		RunningSince: func(string) (since time.Time) {
			w.with(func() {
				w.starting--
				if w.starting < 0 {
					since = cmp.Or(w.runningSince, time.Unix(1, 0))
				}
			})
			return since
		},
		Idle:     func(context.Context, string) error { return nil },
		Remove:   func(context.Context, string) error { return w.disks[id].settle("remove", "") },
		Attached: func() []string { return nil },
	})
}

// update changes the stored set, and assigns it.
func (w *testSwarm) update(change func(*state.VolumeSet)) {
	w.with(func() {
		w.set = w.set.Clone()
		if change != nil {
			change(w.set)
		}
		for id, n := range w.nodes {
			a := w.assigned
			a.VolumeSets = nil
			if slices.Contains(w.set.Nodes(), id) {
				a.VolumeSets = map[string]state.VolumeSet{"s": *w.set}
			}
			n.Assign(a)
		}
	})
}

func (w *testSwarm) await(what string, ok func(s *state.VolumeSet) bool) (s *state.VolumeSet) {
	w.t.Helper()
	polltest.Until(w.t, what, func() bool {
		w.with(func() { s = w.set })
		return ok(s)
	})
	return s
}

// copied waits until the keeper has a snapshot that is taken from now on.
func (w *testSwarm) copied() state.VolumeCopy {
	w.t.Helper()
	since := time.Now()
	s := w.await("a copy", func(s *state.VolumeSet) bool { return s.Copy("keeper").Taken.After(since) })
	return s.Copy("keeper")
}

// snapshots lists what one node has, as another gets it.
func (w *testSwarm) snapshots(from, of string) ([]snapshot.Header, error) {
	src, err := w.nodes[from].Source(of, "s")
	if err != nil {
		return nil, err
	}
	return src.Snapshots(w.t.Context())
}

func (w *testSwarm) has(node, id string) bool {
	headers, _ := w.snapshots(node, node)
	return slices.ContainsFunc(headers, func(h snapshot.Header) bool { return h.ID == id })
}

// damage spoils a snapshot on a node. Each has one pack, with its root.
func (w *testSwarm) damage(node string, h snapshot.Header) {
	packs, _ := filepath.Glob(filepath.Join(w.nodes[node].cfg.Dir, "s", repoDir, "packs", "*"))
	for _, path := range packs {
		if b, _ := os.ReadFile(path); strings.Contains(string(b), string(h.Root[0][:])) {
			clear(b[:len(b)/4])
			if err := os.WriteFile(path, b, 0o600); err != nil {
				w.t.Fatal(err)
			}
		}
	}
}

func TestCopiesAndRetention(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	spared, second := w.copied().Snapshot, w.copied().Snapshot
	w.update(func(s *state.VolumeSet) { s.Spared, s.Policy.Keep = []string{spared}, "2" })
	for _, node := range []string{"self", "keeper"} {
		polltest.Until(t, "the retention on "+node, func() bool { return !w.has(node, second) && w.has(node, spared) })
	}

	w.update(func(s *state.VolumeSet) { s.Keepers, s.Retired = []string{"other"}, []string{"keeper"} })
	w.await("the next keeper's copy", func(s *state.VolumeSet) bool {
		return len(s.Retired) == 0 && s.Copy("other").Snapshot != ""
	})
	if !w.has("other", spared) {
		t.Error("the retired keeper is gone before the next has the spared snapshot")
	}
	if left, _ := os.ReadDir(w.nodes["keeper"].cfg.Dir); len(left) > 0 {
		t.Errorf("the retired keeper still has %v", left)
	}
}

func TestFailuresAreReported(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Users = []state.VolumeUser{{Slot: 1, Before: "dump"}} })
	w.copied()
	d := w.disks["self"]
	d.with(func() { d.fail = disk.ErrBudget })
	w.await("the budget", func(s *state.VolumeSet) bool { return s.Status.OverBudget && s.Status.Err != "" })
	w.with(func() { w.exec = errors.New("exit code 1") })
	d.with(func() { d.fail = nil })
	w.await("the command", func(s *state.VolumeSet) bool { return strings.Contains(s.Status.Err, "exit code 1") })
	w.with(func() { w.exec = nil })
	w.await("the end of the problem", func(s *state.VolumeSet) bool { return s.Status.Err == "" })

	w.update(func(s *state.VolumeSet) { s.Keepers = append(s.Keepers, "gone") })
	w.await("the keeper that fails", func(s *state.VolumeSet) bool { return s.Copy("gone").Err != "" })
	w.copied() // the other one is not held up
}

// Only the holder, at its epoch, adds snapshots and gets promises. Besides it, only keepers, managers and a
// failover's target read.
func TestWhoMayDoWhat(t *testing.T) {
	w := newTestSwarm(t, nil)
	w.copied()
	for node, may := range map[string]bool{"manager": true, "self": true, "other": false} {
		if headers, err := w.snapshots(node, "keeper"); (err == nil && len(headers) > 0) != may {
			t.Errorf("%s lists %d snapshots: %v", node, len(headers), err)
		}
	}
	w.update(func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	id := w.copied().Snapshot
	// During a change it stays retired.
	w.update(func(s *state.VolumeSet) { s.Retired, s.Change = []string{"other"}, &state.HolderChange{} })
	if _, err := w.snapshots("other", "keeper"); err != nil {
		t.Errorf("a retired node cannot list: %v", err)
	}
	src, _ := w.nodes["other"].Source("keeper", "s")
	if _, err := snapshot.Copy(t.Context(), snapshot.OpenDir(t.TempDir(), "s"), src, id); err == nil {
		t.Error("a retired node reads the data")
	}
	tries := func(node string, epoch uint64) (pushes, promised bool) {
		t.Helper()
		repo := snapshot.OpenDir(t.TempDir(), "s")
		writer, err := repo.NewWriter(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		defer writer.Close()
		_, _ = new(fakeDisk).Capture(t.Context(), disk.CaptureOptions{Volumes: []string{"data-1"}}, writer)
		h, err := writer.Commit(snapshot.Header{
			Epoch: epoch, Time: time.Now(), Volumes: []snapshot.Volume{{Name: "data-1"}},
		})
		if err != nil {
			t.Fatal(err)
		}
		keeper, _ := w.nodes[node].remote("keeper", "s")
		_, err = keeper.Push(t.Context(), repo, h.ID)
		a, _ := w.nodes[node].askKeeper("keeper")(t.Context(), lease.Question{Epochs: map[string]uint64{"s": epoch}})
		return err == nil, len(a.Promised) > 0
	}
	w.update(func(s *state.VolumeSet) { s.Epoch, s.Policy, s.Change = 2, state.CopyPolicy{}, nil })
	for _, c := range []struct {
		node  string
		epoch uint64
		may   bool
	}{{"other", 2, false}, {"manager", 2, false}, {"self", 1, false}, {"self", 3, false}, {"self", 2, true}} {
		if pushes, promised := tries(c.node, c.epoch); pushes != c.may || promised != c.may {
			t.Errorf("%s at epoch %d: pushes %t, gets a promise %t", c.node, c.epoch, pushes, promised)
		}
	}
	w.update(func(s *state.VolumeSet) {
		s.Epoch, s.Change = 3, &state.HolderChange{ID: "c", Kind: state.ChangeFailover, To: "other", Done: true}
	})
	if pushes, promised := tries("self", 3); pushes || promised {
		t.Errorf("during a failover the holder pushes: %t, gets a promise: %t", pushes, promised)
	}
	if _, err := w.snapshots("other", "keeper"); err != nil {
		t.Errorf("the target cannot read: %v", err)
	}
	move := &state.HolderChange{ID: "m", Kind: state.ChangeMove, From: "absent", To: "keeper"}
	w.update(func(s *state.VolumeSet) { s.Change = move })
	_, err := newSet(w.nodes["other"], "s").dialTarget(t.Context(), move)
	if err == nil || errors.Is(err, errPreparing) {
		t.Errorf("a node that is not the holder sends a move: %v", err)
	}
}

func TestPauseWithoutALease(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Keepers = nil })
	d, n, db := w.disks["self"], w.nodes["self"], holding(nil).Tasks["db"]
	paused := func() (is bool) { d.with(func() { is = d.paused }); return is }
	w.with(func() { w.silent = true })
	w.update(func(s *state.VolumeSet) { s.Terms, s.Policy.Failover, s.Obeyed.Wait = 8, time.Minute, time.Minute })
	if err := n.Permit(db); !errors.Is(err, worker.ErrTemporary) {
		t.Errorf("a task may start: %v", err)
	}
	w.await("the pause", func(s *state.VolumeSet) bool { return s.Status.Fenced && paused() })
	w.with(func() { w.silent = false })
	w.await("the end of the pause", func(s *state.VolumeSet) bool { return !s.Status.Fenced && !paused() })
	if err := n.Permit(db); err != nil {
		t.Error(err)
	}
}

// Volumes that a restarted node finds hidden are shown, kept or removed as its assignments say.
func TestHiddenVolumes(t *testing.T) {
	for name, c := range map[string]struct {
		set  state.VolumeSet
		want []string
	}{
		"the change goes on": {state.VolumeSet{Holder: "a", Change: &state.HolderChange{ID: "c"}}, nil},
		"another has begun": {
			state.VolumeSet{Holder: "a", Change: &state.HolderChange{ID: "d"}}, []string{"discard"},
		},
		"it has failed":        {state.VolumeSet{}, []string{"discard"}},
		"it has succeeded":     {state.VolumeSet{Holder: "self", Arriving: true}, []string{"commit"}},
		"cancelled, on holder": {state.VolumeSet{Holder: "self"}, []string{"discard"}},
		"replaced again":       {state.VolumeSet{Former: []state.FormerHolder{{Node: "self"}}}, []string{"commit"}},
	} {
		d := &fakeDisk{sealed: []string{tagOf("s", "c") + ".0123456789ab", tagOf("another", "c"), "import"}}
		n := New(Config{NodeID: "self", Dir: t.TempDir(), Disk: d, Logger: slog.New(slog.DiscardHandler)})
		if err := newSet(n, "s").settle(t.Context(), &c.set); err != nil || !slices.Equal(d.settled, c.want) {
			t.Errorf("%s: %v (%v), want %v", name, d.settled, err, c.want)
		}
	}
}

// Hidden volumes that were removed from the engine do not hold up a former holder for ever. A new holder keeps their
// mark, so that no empty volume arrives in their place.
func TestRemovedHiddenVolumes(t *testing.T) {
	d := &fakeDisk{sealed: []string{tagOf("s", "c")}, removed: true}
	s := newSet(New(Config{NodeID: "self", Dir: t.TempDir(), Disk: d, Logger: slog.New(slog.DiscardHandler)}), "s")
	if err := s.settle(t.Context(), &state.VolumeSet{Holder: "self", Arriving: true}); err == nil || d.settled != nil {
		t.Errorf("a new holder: %v (%v)", d.settled, err)
	}
	err := s.settle(t.Context(), &state.VolumeSet{Former: []state.FormerHolder{{Node: "self"}}})
	if err != nil || !slices.Equal(d.settled, []string{"discard"}) {
		t.Errorf("a former holder: %v (%v)", d.settled, err)
	}
}

// grantOf returns what the leader sends for a set in the store that a file describes, or nil if it describes none.
func grantOf(file, set string) []byte {
	store, err := snapshot.ParseOffSite([]byte(file))
	if err != nil {
		return nil
	}

	return store.Grant(set, snapshot.SharedKey)
}
