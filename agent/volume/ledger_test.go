package volume

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const keptName = "db.1.unnamed-abcdefgh"

// ledgerTest is a node with the named volume "data" and a kept one, both with data of the service db.
type ledgerTest struct {
	*Ledger
	t        *testing.T
	dir      string
	engine   fakeEngine
	assigned state.Assignments
	task     state.AssignedTask
	// awaitedBy and silent are the leader's answer for every volume.
	awaitedBy []string
	silent    error
}

type fakeEngine struct {
	volumes []state.Volume
	paths   []state.DataPath
	listed  func() // is called before a list is returned
}

func (e *fakeEngine) DataVolumes(context.Context) ([]state.Volume, error) {
	volumes := slices.Clone(e.volumes)
	if e.listed != nil {
		e.listed()
	}
	return volumes, nil
}

func (e *fakeEngine) DataPaths(context.Context) ([]state.DataPath, error) {
	return slices.Clone(e.paths), nil
}

func (e *fakeEngine) HasVolume(_ context.Context, name string) (bool, error) {
	return slices.ContainsFunc(e.volumes, func(v state.Volume) bool { return v.Name == name }), nil
}

func (e *fakeEngine) lose(name string) {
	e.volumes = slices.DeleteFunc(e.volumes, func(v state.Volume) bool { return v.Name == name })
	e.paths = slices.DeleteFunc(e.paths, func(p state.DataPath) bool { return p.Volume == name })
}

func newLedgerTest(t *testing.T) *ledgerTest {
	l := &ledgerTest{t: t, dir: t.TempDir(), awaitedBy: []string{"db-id"}}
	l.engine.volumes = []state.Volume{{Name: "data", Service: "db", Slot: 1}, {Name: keptName, Service: "db", Slot: 1}}
	l.engine.paths = []state.DataPath{{Kind: state.PathKept, Path: "/db", Volume: keptName, Service: "db", Slot: 1}}
	l.assigned.Nodes = map[string]state.AssignedNode{"self": {Hostname: "n1"}}

	l.task.Task = state.Task{ServiceName: "db", Slot: 1}
	l.task.Task.CreatedAt = time.Now()
	l.task.ServiceLabels = map[string]string{state.LabelKeepUnnamed: "true"}
	l.task.Spec.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}},
	}

	l.start("self")
	l.reported()
	return l
}

func (l *ledgerTest) start(nodeID string) {
	l.Ledger = NewLedger(LedgerConfig{
		NodeID: nodeID, Dir: l.dir, Engine: &l.engine, Changed: func() {}, Logger: slog.New(slog.DiscardHandler),
		Assignments: func() state.Assignments { return l.assigned },
		Needs: func(_ context.Context, names []string) (needs []state.VolumeNeed, _ error) {
			for _, name := range names {
				if len(l.awaitedBy) > 0 {
					needs = append(needs, state.VolumeNeed{Name: name, AwaitedBy: l.awaitedBy})
				}
			}
			return needs, l.silent
		},
	})
}

// reported returns the names of the volumes in the node's next report, and of those with a path.
func (l *ledgerTest) reported() (names, withPath []string) {
	l.t.Helper()
	volumes, err := l.DataVolumes(l.t.Context())
	paths, pathErr := l.DataPaths(l.t.Context())
	if err := errors.Join(err, pathErr); err != nil {
		l.t.Fatal(err)
	}

	for _, v := range volumes {
		names = append(names, v.Name)
	}
	for _, p := range paths {
		withPath = append(withPath, p.Volume)
	}
	return names, withPath
}

func (l *ledgerTest) snapshot(name string) {
	l.assigned.VolumeSets = map[string]state.VolumeSet{"s": {
		Holder: "self", Volumes: []string{name}, Copies: []state.VolumeCopy{{Node: "self", Snapshot: "1"}},
	}}
}

func TestVanishedVolume(t *testing.T) {
	// Each case begins when the engine has lost the volume.
	for name, c := range map[string]struct {
		then            func(l *ledgerTest, volume string)
		waits, reported bool
	}{
		"before any report": {func(*ledgerTest, string) {}, true, true},
		"after a report":    {func(l *ledgerTest, _ string) { l.reported() }, true, true},
		"after a reboot":    {func(l *ledgerTest, _ string) { l.start("self") }, true, true},
		"without a leader": {func(l *ledgerTest, _ string) {
			l.awaitedBy = nil
			l.silent = errors.New("no leader")
		}, true, true},
		"with snapshots": {(*ledgerTest).snapshot, true, false},

		"while its label lets it wait": {func(l *ledgerTest, _ string) {
			l.task.ServiceLabels[state.LabelVolumeWait] = "1h"
		}, true, true},
		"after that time": {func(l *ledgerTest, _ string) {
			l.task.ServiceLabels[state.LabelVolumeWait] = "1h"
			l.task.Task.CreatedAt = time.Now().Add(-time.Hour)
		}, false, true},
		"it is back": {func(l *ledgerTest, volume string) {
			l.reported()
			l.engine.volumes = append(l.engine.volumes, state.Volume{Name: volume})
		}, false, true},

		"no service needs it":       {func(l *ledgerTest, _ string) { l.awaitedBy = nil }, false, false},
		"the node has joined again": {func(l *ledgerTest, _ string) { l.start("next") }, false, false},
		"a user has given it up": {func(l *ledgerTest, volume string) {
			_, _ = l.GiveUp(l.t.Context(), volume)
		}, false, false},
		"a user has given its snapshots up": {func(l *ledgerTest, volume string) {
			l.snapshot(volume)
			l.reported()
			l.assigned.VolumeSets = nil
		}, false, false},
		"its service was removed and created again": {func(l *ledgerTest, _ string) {
			l.reported()
			l.awaitedBy = []string{"next-id"}
		}, false, false},
	} {
		for _, volume := range []string{"data", keptName} {
			t.Run(name+"/"+volume, func(t *testing.T) {
				l := newLedgerTest(t)
				l.engine.lose(volume)
				c.then(l, volume)

				err := l.Admit(t.Context(), l.task)
				waits := errors.Is(err, worker.ErrTemporary) && reason.FromError(err).Code == reason.VolumeVanished
				if waits != c.waits || (err != nil) != c.waits {
					t.Errorf("Admit() = %v, want the task to wait: %t", err, c.waits)
				}

				names, withPath := l.reported()
				if slices.Contains(names, volume) != c.reported {
					t.Errorf("the report has %q, want %s in it: %t", names, volume, c.reported)
				}
				if volume == keptName && slices.Contains(withPath, volume) != c.reported {
					t.Errorf("the report has the paths of %q, want %s among them: %t", withPath, volume, c.reported)
				}
			})
		}
	}
}

// A node that has no record yet, as after an upgrade, still knows from its assignments that there was data.
func TestHolderCreatesNoVolumeWithSnapshots(t *testing.T) {
	l := newLedgerTest(t)
	l.engine.lose("data")
	l.start("self")
	l.Removing("data")()
	l.snapshot("data")

	if err := l.Admit(t.Context(), l.task); err == nil || !strings.Contains(err.Error(), "volume restore data") {
		t.Errorf("Admit() = %v, want the advice to restore the volume", err)
	}
}

func TestRemedyForVanishedVolume(t *testing.T) {
	for want, silent := range map[string]error{
		"`meshswarm volume rm --node n1 data`":     nil,
		"`meshswarm volume create --node n1 data`": errors.New("the leader has no such route"),
	} {
		l := newLedgerTest(t)
		l.silent = silent
		l.engine.lose("data")

		if err := l.Admit(t.Context(), l.task); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("Admit() = %v, want the remedy %s", err, want)
		}
	}
}

func TestTasksThatNeedNoKeptVolume(t *testing.T) {
	for name, change := range map[string]func(*ledgerTest){
		"another slot": func(l *ledgerTest) { l.task.Task.Slot = 2 },
		"a hook":       func(l *ledgerTest) { l.task.Task.Hook = true },
		"renewed":      func(l *ledgerTest) { l.task.ServiceLabels[state.LabelUnnamedGeneration] = "1" },
		"a cache":      func(l *ledgerTest) { l.engine.paths[0].Path = "/var/cache/db" },
		"unchanged":    func(l *ledgerTest) { l.engine.volumes[1].Unchanged = true },
	} {
		l := newLedgerTest(t)
		change(l)
		l.reported()
		l.engine.lose(keptName)

		if err := l.Admit(t.Context(), l.task); err != nil {
			t.Errorf("%s: Admit() = %v, want nil", name, err)
		}
	}
}

// The engine's list may be older than a removal, and must not bring the volume back into the ledger.
func TestRemovalOnPurpose(t *testing.T) {
	l := newLedgerTest(t)
	l.engine.listed = func() {
		defer l.Removing("data")()
		l.engine.lose("data")
	}
	l.reported()
	l.engine.listed = nil
	l.start("self")

	if err := l.Admit(t.Context(), l.task); err != nil {
		t.Errorf("Admit() = %v, want nil", err)
	}
}

func TestPruneWithoutALeader(t *testing.T) {
	free, mounted, adopted := strings.Repeat("a", 64), strings.Repeat("b", 64), strings.Repeat("c", 64)
	l := newLedgerTest(t)
	l.silent = errors.New("no leader")
	l.task.Spec.ContainerSpec.Mounts[0].Source = mounted
	l.assigned.Tasks = map[string]state.AssignedTask{"t": l.task}
	l.engine.paths[0].Volume = adopted

	got, err := l.Needed(t.Context(), []string{"any", free, mounted, adopted})
	if want := []string{"any", mounted, adopted}; err != nil || !slices.Equal(got, want) {
		t.Errorf("Needed() = %q, %v, want %q", got, err, want)
	}
}

// The volume counts as missing, so that it can be restored. Its path stays, or the leader would end its set.
func TestLedgerKeepsPathOfGlobalService(t *testing.T) {
	l := newLedgerTest(t)
	l.engine.paths[0].Slot = 0
	l.reported()

	copies := []state.VolumeCopy{{Node: state.OffSite, Snapshot: "one"}}
	l.assigned.VolumeSets = map[string]state.VolumeSet{
		"set": {Holder: "self", InPlace: true, Volumes: []string{keptName}, Copies: copies},
	}
	l.engine.lose(keptName)

	if volumes, err := l.DataVolumes(t.Context()); err != nil || len(volumes) != 1 {
		t.Errorf("DataVolumes() = %v, %v, want only the named volume", volumes, err)
	}
	if paths, err := l.DataPaths(t.Context()); err != nil || len(paths) != 1 {
		t.Errorf("DataPaths() = %v, %v, want the path of %s", paths, err, keptName)
	}
}
