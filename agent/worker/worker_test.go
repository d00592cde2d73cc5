package worker_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// xor stands for the node's sealer.
type xor struct{}

func (xor) Seal(_, plain []byte) []byte {
	out := make([]byte, len(plain))
	for i := range plain {
		out[i] = plain[i] ^ 0x55
	}
	return out
}

func (x xor) Open(ad, sealed []byte) ([]byte, error) { return x.Seal(ad, sealed), nil }

// node is a worker that may be restarted, and what it has reported. Other values of drain, permit and sever take effect
// with the next start.
type node struct {
	t      *testing.T
	engine *workertest.Engine
	dir    string
	w      *worker.Worker
	drain  func(context.Context, state.AssignedTask) error
	permit func(context.Context, state.AssignedTask) error
	sever  func(string) bool
	stop   func()

	leaderless *worker.Leaderless

	listeners func(context.Context, string) ([]netip.AddrPort, error)
	probe     func(context.Context, state.AssignedTask, sitespec.Site) string
	checked   func(context.Context, string) (bool, error)

	postgresIsStarting func(context.Context, state.AssignedTask, uint16) bool

	mu      sync.Mutex
	reports map[string][]swarm.TaskStatus
}

func newNode(t *testing.T) *node {
	n := &node{
		t:       t,
		engine:  workertest.NewEngine(),
		dir:     t.TempDir(),
		stop:    func() {},
		reports: map[string][]swarm.TaskStatus{},
	}
	n.start()
	t.Cleanup(func() { n.stop() })
	return n
}

func (n *node) start() {
	n.t.Helper()
	n.stop()
	w, err := worker.New(worker.Config{
		Executor: n.engine.Executor(),
		Report:   n.report,
		Dir:      n.dir,
		Sealer:   xor{},
		Retry:    10 * time.Millisecond,
		Drain:    n.drain,
		Permit:   n.permit,
		Sever:    n.sever,

		Leaderless: n.leaderless,

		Listeners: n.listeners, Probe: n.probe, HasHealthCheck: n.checked, PostgresIsStarting: n.postgresIsStarting,
	})
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	n.w, n.stop = w, func() {
		cancel()
		if err := <-ended; err != nil {
			n.t.Error(err)
		}
		n.stop = func() {}
	}
}

func (n *node) report(id string, st swarm.TaskStatus) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reports[id] = append(n.reports[id], st)
}

// reported lists the reports of a task: "state message[: err]".
func (n *node) reported(id string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []string
	for _, st := range n.reports[id] {
		line := string(st.State) + " " + st.Message
		if st.Err != "" {
			line += ": " + st.Err
		}
		out = append(out, line)
	}
	return out
}

func (n *node) wait(id, last string) {
	n.t.Helper()
	n.poll(func() string {
		if got := n.reported(id); len(got) == 0 || got[len(got)-1] != last {
			return fmt.Sprintf("reported %q, want %q", got, last)
		}
		return ""
	})
}

func (n *node) poll(f func() string) {
	n.t.Helper()
	last := ""
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		last = f()
		if last == "" {
			return
		}
	}
	n.t.Fatal(last)
}

func (n *node) assign(tasks ...state.AssignedTask) {
	all := map[string]state.AssignedTask{}
	for _, t := range tasks {
		all[t.Task.ID] = t
	}
	n.w.Assign(all)
}

func desired(t state.AssignedTask, s swarm.TaskState) state.AssignedTask {
	t.Task.DesiredState = s
	return t
}

// running are the reports of a task until it runs.
var running = []string{
	"accepted accepted", "preparing preparing", "ready prepared", "starting starting", "running started",
}

func TestTransitions(t *testing.T) {
	health := &container.HealthConfig{Test: []string{"CMD", "/program", "check", "/f"}}
	for _, c := range []struct {
		name string
		make func(*state.AssignedTask)
		args []string
		want []string
	}{
		{"runs", nil, []string{"run"}, running},
		{"completes", nil, []string{"exit", "0"}, append(slices.Clone(running), "complete finished")},
		{"fails", nil, []string{"exit", "3"},
			append(slices.Clone(running[:4]), "failed starting: task: non-zero exit (3)")},
		{"is unhealthy", func(a *state.AssignedTask) { a.Spec.ContainerSpec.Healthcheck = health }, []string{"run"},
			append(slices.Clone(running[:4]),
				"failed starting: task: non-zero exit (137): dockerexec: unhealthy container")},
		{"waits in READY", func(a *state.AssignedTask) { a.Task.DesiredState = swarm.TaskStateReady },
			[]string{"run"}, running[:3]},
		{"has no image", func(a *state.AssignedTask) { a.Spec.ContainerSpec.Image = "other" }, []string{"run"},
			append(slices.Clone(running[:2]),
				"rejected preparing: image other: not on this node and cannot be pulled: there is no registry")},
		{"has an invalid spec", func(a *state.AssignedTask) {
			a.Spec.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: "s"}}
		}, []string{"run"},
			[]string{"rejected : secret s has no target"}},
		{"is a job", func(a *state.AssignedTask) { a.Task.DesiredState = swarm.TaskStateComplete },
			[]string{"exit", "0"}, append(slices.Clone(running), "complete finished")},
		{"is a job that fails", func(a *state.AssignedTask) { a.Task.DesiredState = swarm.TaskStateComplete },
			[]string{"exit", "3"}, append(slices.Clone(running[:4]), "failed starting: task: non-zero exit (3)")},
		{"is stopped before it began", func(a *state.AssignedTask) { a.Task.DesiredState = swarm.TaskStateShutdown },
			[]string{"run"}, []string{"shutdown shutdown"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, at := newNode(t), workertest.NewTask(c.args...)
			if c.make != nil {
				c.make(&at)
			}
			n.assign(at)
			n.wait(at.Task.ID, c.want[len(c.want)-1])
			if got := n.reported(at.Task.ID); !slices.Equal(got, c.want) {
				t.Errorf("reported %q, want %q", got, c.want)
			}
		})
	}
}

func TestReadyTaskStarts(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.assign(desired(at, swarm.TaskStateReady))
	n.wait(at.Task.ID, "ready prepared")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
}

// A task without a permit is prepared, and rejected when it is to start.
func TestPermit(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.permit = func(_ context.Context, t state.AssignedTask) error {
		if t.Task.ID == at.Task.ID {
			return errors.New("its port is taken")
		}
		return nil
	}
	n.start()
	n.assign(desired(at, swarm.TaskStateReady))
	n.wait(at.Task.ID, "ready prepared")
	n.assign(at)
	n.wait(at.Task.ID, "rejected prepared: its port is taken")
}

func TestShutdownAndRemove(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
	n.assign(desired(at, swarm.TaskStateShutdown))
	n.wait(at.Task.ID, "shutdown shutdown")
	if n.engine.Running(at.Task.ID) || n.engine.HasSandbox(at.Task.ID) {
		t.Error("the task is still running")
	}
	if left, _ := n.engine.Executor().Leftovers(t.Context()); len(left) != 1 {
		t.Error("a stopped task's container was removed before its task")
	}
	n.assign()
	n.poll(func() string {
		if left, _ := n.engine.Executor().Leftovers(t.Context()); len(left) != 0 || len(n.w.Statuses()) != 0 {
			return fmt.Sprintf("left: %v, statuses %v", left, n.w.Statuses())
		}
		return ""
	})
}

// A running task that leaves the assignment is stopped and removed.
func TestUnassigned(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
	n.assign()
	n.poll(func() string {
		if left, _ := n.engine.Executor().Leftovers(t.Context()); len(left) != 0 {
			return fmt.Sprint("left: ", left)
		}
		return ""
	})
}

func TestEndFreesTheNetwork(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
	n.engine.Exit(at.Task.ID, 1)
	n.wait(at.Task.ID, "failed started: task: non-zero exit (1)")
	if n.engine.HasSandbox(at.Task.ID) {
		t.Error("the sandbox outlives its task")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	last := n.reports[at.Task.ID][len(n.reports[at.Task.ID])-1]
	if c := last.ContainerStatus; c == nil || c.ExitCode != 1 || c.ContainerID == "" || last.Timestamp.IsZero() {
		t.Errorf("last report: %+v", last)
	}
}

func TestSandboxDies(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
	n.engine.KillSandbox(at.Task.ID)
	n.wait(at.Task.ID, "failed started: sandbox died: exit code 137")
}

func TestEngineAway(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.engine.SetAway(true)
	n.assign(at)
	n.wait(at.Task.ID, "preparing preparing: cannot connect to the engine")
	n.engine.SetAway(false)
	n.wait(at.Task.ID, "running started")
	n.engine.SetAway(true)
	n.wait(at.Task.ID, "running started: cannot connect to the engine")
	n.engine.SetAway(false)
	n.wait(at.Task.ID, "running started")
	n.engine.SetAway(true)
	n.assign(desired(at, swarm.TaskStateShutdown))
	n.wait(at.Task.ID, "running started: cannot connect to the engine")
	n.engine.SetAway(false)
	n.wait(at.Task.ID, "shutdown shutdown")
}

// When the node has given up its engine, a task that is ordered to stop is cut off from its networks, so that another
// can replace it. Its container is stopped when the engine is back. A task that writes to a volume is not cut off: no
// other task may write there at the same time.
func TestEngineGivenUp(t *testing.T) {
	n, web, db := newNode(t), workertest.NewTask("run"), workertest.NewTask("run")
	db.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
	var givenUp atomic.Bool
	var cut sync.Map
	n.sever = func(id string) bool {
		if givenUp.Load() {
			cut.Store(id, true)
		}
		return givenUp.Load()
	}
	n.start()
	n.assign(web, db)
	n.wait(web.Task.ID, "running started")
	n.wait(db.Task.ID, "running started")
	n.engine.SetAway(true)
	web, db = desired(web, swarm.TaskStateShutdown), desired(db, swarm.TaskStateShutdown)
	n.assign(web, db)
	n.wait(web.Task.ID, "running started: cannot connect to the engine")
	givenUp.Store(true)
	n.wait(web.Task.ID, "shutdown shutdown: its container engine does not answer: the container is cut off from its "+
		"networks, and is stopped when the engine is back")
	n.wait(db.Task.ID, "running started: cannot connect to the engine")
	_, webCut := cut.Load(web.Task.ID)
	_, dbCut := cut.Load(db.Task.ID)
	if !webCut || dbCut || !n.engine.Running(web.Task.ID) {
		t.Errorf("cut off: web %t, db %t", webCut, dbCut)
	}
	n.start() // a restarted worker stops it, too
	n.assign(web, db)
	n.engine.SetAway(false)
	n.wait(web.Task.ID, "shutdown shutdown")
	n.wait(db.Task.ID, "shutdown shutdown")
	if n.engine.Running(web.Task.ID) || n.engine.Running(db.Task.ID) {
		t.Error("a task is still running")
	}
}

// A restarted worker continues where it was, from its own record or from what the managers know.
func TestRestart(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
	before := len(n.reported(at.Task.ID))
	n.start()
	n.assign(at) // the last state that the managers have received is ASSIGNED
	n.poll(func() string {
		if got := n.reported(at.Task.ID)[before:]; !slices.Equal(got, []string{"running started"}) {
			return fmt.Sprintf("reported %q again", got)
		}
		return ""
	})
	n.stop()
	if err := os.Remove(filepath.Join(n.dir, "tasks.sealed")); err != nil {
		t.Fatal(err)
	}
	n.start()
	at.Task.Status.State = swarm.TaskStateRunning
	n.assign(at)
	n.engine.Exit(at.Task.ID, 2)
	n.wait(at.Task.ID, "failed : task: non-zero exit (2)")
}

func TestUnusableRecord(t *testing.T) {
	n := newNode(t)
	n.stop()
	if err := os.WriteFile(filepath.Join(n.dir, "tasks.sealed"), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.start()
	at := workertest.NewTask("run")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
}

func TestRecordIsSealed(t *testing.T) {
	n, at := newNode(t), workertest.NewTask("run")
	n.assign(at)
	n.wait(at.Task.ID, "running started")
	n.stop()
	b, err := os.ReadFile(filepath.Join(n.dir, "tasks.sealed"))
	if err != nil || strings.Contains(string(b), at.Task.ID) {
		t.Errorf("%v, or the record is in clear", err)
	}
}

// Tasks that an earlier process has left behind are removed, but only when the node has its assignment.
func TestLeftovers(t *testing.T) {
	n, left, kept := newNode(t), workertest.NewTask("run"), workertest.NewTask("run")
	n.assign(left, kept)
	n.wait(left.Task.ID, "running started")
	n.wait(kept.Task.ID, "running started")
	n.start()
	if !n.engine.Running(left.Task.ID) {
		t.Fatal("a restart stopped a task")
	}
	n.assign(kept)
	n.poll(func() string {
		if ids, _ := n.engine.Executor().Leftovers(t.Context()); !slices.Equal(ids, []string{kept.Task.ID}) {
			return fmt.Sprint("left: ", ids)
		}
		return ""
	})
}

// Stop does not wait any more when the worker ends.
func TestStopEndsWithTheWorker(t *testing.T) {
	n, a := newNode(t), workertest.NewTask("run")
	n.assign(a)
	n.wait(a.Task.ID, "running started")
	n.engine.SetAway(true)
	stopped := make(chan error, 1)
	go func() { stopped <- n.w.Stop(t.Context()) }()
	n.stop()
	if err := <-stopped; !errors.Is(err, worker.ErrEnded) {
		t.Errorf("Stop: %v", err)
	}
	n.engine.SetAway(false)
}

func TestStop(t *testing.T) {
	n, a, b := newNode(t), workertest.NewTask("run"), workertest.NewTask("run")
	n.assign(a, b)
	n.wait(a.Task.ID, "running started")
	n.wait(b.Task.ID, "running started")
	n.engine.SetAway(true)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := n.w.Stop(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), a.Task.ID) {
		t.Errorf("engine away: %v", err)
	}
	n.engine.SetAway(false)
	if err := n.w.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n.engine.Running(a.Task.ID) || n.engine.Running(b.Task.ID) {
		t.Error("a task is still running")
	}
	n.wait(a.Task.ID, "shutdown shutdown")
}

func TestNewWorkerChecks(t *testing.T) {
	if _, err := worker.New(worker.Config{}); err == nil {
		t.Error("a worker without executor")
	}
	incomplete := worker.Config{Executor: workertest.NewEngine().Executor(), Dir: "/nowhere"}
	if _, err := worker.New(incomplete); err == nil {
		t.Error("a record without sealer")
	}
}
