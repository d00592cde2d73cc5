package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/meshswarm/meshswarm/agent/volume/csi/csitest"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is a leader and two nodes, each with a plugin "disk".
type world struct {
	t       *testing.T
	store   *state.Store
	storage *csitest.Storage
	dirs    map[string]string
	nodes   map[string]*Node // n1 is the leader's

	mu sync.Mutex
}

// propose changes the store, like raft.
func (w *world) propose(_ context.Context, b state.Batch) (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	index := w.store.Index() + 1
	return index, w.store.Apply(index, b)
}

func (w *world) apply(ops ...state.Op) {
	w.t.Helper()
	if _, err := w.propose(w.t.Context(), state.Batch{Ops: ops, Time: time.Now()}); err != nil {
		w.t.Fatal(err)
	}
}

// update changes a volume.
func (w *world) update(name string, do func(*state.ClusterVolume)) {
	w.t.Helper()
	change(w, func(v state.View) *state.ClusterVolume { return v.ClusterVolumeByName(name) }, do)
}

// change changes a stored object, again if it has changed meanwhile.
func change[O state.Object](w *world, get func(state.View) O, do func(O)) {
	w.t.Helper()
	for {
		o := get(w.store.View()).CloneObject().(O)
		do(o)
		_, err := w.propose(w.t.Context(), state.Batch{
			Ops:  []state.Op{{Action: state.Update, Object: o, Expected: o.Head().Modified}},
			Time: time.Now(),
		})
		if err == nil {
			return
		}
		if !errors.Is(err, state.ErrSequence) {
			w.t.Fatal(err)
		}
	}
}

func newWorld(t *testing.T) *world {
	w := &world{
		t:       t,
		store:   state.New(),
		storage: csitest.New(t.TempDir()),
		dirs:    map[string]string{},
		nodes:   map[string]*Node{},
	}
	for _, id := range []string{"n1", "n2"} {
		dir, err := os.MkdirTemp("", "csi") // t.TempDir is too long for a socket's path
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
		w.dirs[id] = dir
		stop, err := w.storage.Serve(filepath.Join(dir, "disk.sock"), "host-"+id)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(stop)
		w.restart(id)
		n := &state.Node{ID: id, Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
		n.Description.CSIInfo = w.nodes[id].Describe(t.Context())
		if len(n.Description.CSIInfo) != 1 || n.Description.CSIInfo[0].NodeID != "host-"+id {
			t.Fatalf("%s has the plugins %+v", id, n.Description.CSIInfo)
		}
		w.apply(state.Op{Action: state.Create, Object: n})
	}
	return w
}

// restart restarts a node with what it has on disk.
func (w *world) restart(id string) {
	n, err := NewNode(NodeConfig{Dir: w.dirs[id], Content: w.grant, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		w.t.Fatal(err)
	}
	w.nodes[id] = n
}

// grant is the leader's answer to a node that wants to mount a volume.
func (w *world) grant(
	_ context.Context, task string, _ state.Kind, vol string,
) (data []byte, form state.ContentForm, err error) {
	v := w.store.View()
	c := v.ClusterVolume(vol)
	p := c.On(v.Task(task).NodeID)
	g := state.VolumeGrant{Wait: "on its way"}
	if c.Info != nil && p != nil && p.State == volume.StatePublished {
		g = state.VolumeGrant{
			Name: c.Spec.Name, Driver: c.Spec.Driver, VolumeID: c.Info.VolumeID, PublishContext: p.PublishContext,
		}
	}
	data, err = json.Marshal(g)
	return data, state.PlainContent, err
}

// release has a node unmount a volume, like the leader.
func (w *world) release(ctx context.Context, node, vol string) ([]string, error) {
	return w.nodes[node].Release(ctx, vol)
}

// lead runs a term of leadership until stop is called.
func (w *world) lead() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.nodes["n1"].Lead(ctx, w.store, w.propose, w.release) }()
	return sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			w.t.Error(err)
		}
	})
}

func (w *world) until(what string, ok func() bool) {
	w.t.Helper()
	polltest.Eventually(w.t, 30*time.Second, what, func() error {
		if ok() {
			return nil
		}
		return fmt.Errorf("calls: %q; volume: %+v", w.storage.Calls(), w.store.View().ClusterVolumes())
	})
}

// untilProblem waits until a volume's status contains a text.
func (w *world) untilProblem(name, text string) {
	w.t.Helper()
	w.until(name+" reports "+text, func() bool { return strings.Contains(w.volume(name).Problem, text) })
}

func (w *world) volume(name string) *state.ClusterVolume {
	return w.store.View().ClusterVolumeByName(name)
}

func (w *world) create(name string, scope volume.Scope) {
	w.apply(state.Op{Action: state.Create, Object: &state.ClusterVolume{ID: "id-" + name, Spec: state.VolumeSpec{
		Annotations: swarm.Annotations{Name: name}, Driver: "disk",
		ClusterVolumeSpec: volume.ClusterVolumeSpec{
			AccessMode: &volume.AccessMode{Scope: scope, MountVolume: &volume.TypeMount{}},
		},
	}}})
}

func (w *world) task(id, node, vol string) {
	w.apply(state.Op{Action: state.Create, Object: &state.Task{
		ID:      id,
		NodeID:  node,
		Status:  swarm.TaskStatus{State: swarm.TaskStateAssigned},
		Volumes: []state.VolumeUse{{ID: "id-" + vol, Source: vol, Target: "/data"}},
	}})
}

func (w *world) end(task string) {
	change(
		w,
		func(v state.View) *state.Task { return v.Task(task) },
		func(t *state.Task) { t.Status.State = swarm.TaskStateShutdown },
	)
}

// mount mounts a volume for a task as its node would: again while the error is temporary.
func (w *world) mount(task, vol string) string {
	w.t.Helper()
	var path string
	node := w.nodes[w.store.View().Task(task).NodeID]
	w.until(task+" has "+vol, func() bool {
		p, err := node.mount(w.t.Context(), task, "id-"+vol)
		if err != nil && !errors.Is(err, worker.ErrTemporary) {
			w.t.Fatal(err)
		}
		path = p
		return err == nil
	})
	return path
}

// TestVolumeMoves: a volume is created, moves from one node to another with its data, through a change of the leader
// and a node's restart, and is removed.
func TestVolumeMoves(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	stop := w.lead()
	defer func() { stop() }()
	w.create("data", volume.ScopeSingleNode)
	w.task("t1", "n1", "data")
	path := w.mount("t1", "data")
	if err := os.WriteFile(filepath.Join(path, "x"), []byte("kept"), 0o600); err != nil {
		t.Fatal(err)
	}
	stop()
	w.restart("n1")

	// The next leader detaches it from n1 only when the container there has stopped, whatever the store contains.
	w.end("t1")
	w.task("t2", "n2", "data")
	stop = w.lead()
	w.untilProblem("data", "still in use by task t1")
	if !w.storage.Attached("data", "host-n1") || w.storage.Attached("data", "host-n2") {
		t.Fatal("the volume went to another node while a task wrote to it")
	}
	if err := w.nodes["n1"].TaskStopped("t1"); err != nil {
		t.Fatal(err)
	}
	if data, err := os.ReadFile(filepath.Join(w.mount("t2", "data"), "x")); err != nil || string(data) != "kept" {
		t.Fatalf("on the second node: %q, %v", data, err)
	}
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("the first node still has it: %v", err)
	}

	w.end("t2")
	if err := w.nodes["n2"].TaskStopped("t2"); err != nil {
		t.Fatal(err)
	}
	w.update("data", func(c *state.ClusterVolume) { c.PendingDelete = true })
	w.until("it is gone", func() bool { return w.volume("data") == nil })
	if _, err := os.Stat(filepath.Join(w.storage.Dir, "data")); !os.IsNotExist(err) {
		t.Errorf("its storage is still there: %v", err)
	}
}

// TestPluginErrors: a plugin's error is in the volume's status, and the call is repeated. A forced removal skips a node
// that is down, and a plugin that fails.
func TestPluginErrors(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	defer w.lead()()
	w.storage.Fail("CreateVolume", status.Error(codes.ResourceExhausted, "disks are\x1b full"))
	w.create("data", volume.ScopeMultiNode)
	w.until("the error is known", func() bool {
		return w.volume("data").Problem == "CSI plugin disk: create the volume: disks are  full"
	})
	w.storage.Fail("CreateVolume", nil)
	w.task("t1", "n1", "data")
	w.task("t2", "n2", "data")
	w.mount("t1", "data")
	w.mount("t2", "data")
	w.until("nothing is wrong any more", func() bool { return w.volume("data").Problem == "" })

	change(
		w,
		func(v state.View) *state.Node { return v.Node("n2") },
		func(n *state.Node) { n.Status.State = swarm.NodeStateDown },
	)
	w.storage.Fail("DeleteVolume", status.Error(codes.Internal, "no"))
	w.end("t1")
	w.end("t2")
	if err := w.nodes["n1"].TaskStopped("t1"); err != nil {
		t.Fatal(err)
	}
	w.untilProblem("data", "node n2 has the volume and is down")
	w.update("data", func(c *state.ClusterVolume) { c.PendingDelete, c.Forced = true, true })
	w.until("it is gone", func() bool { return w.volume("data") == nil })
}

// TestNoPlugin: a volume without a plugin reports where the plugin's socket belongs, and can be removed.
func TestNoPlugin(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	defer w.lead()()
	w.apply(
		state.Op{
			Action: state.Create,
			Object: &state.ClusterVolume{
				ID:   "x",
				Spec: state.VolumeSpec{Annotations: swarm.Annotations{Name: "x"}, Driver: "dsik"},
			},
		},
	)
	w.untilProblem("x",
		"no CSI plugin dsik on this machine: its socket belongs at "+filepath.Join(w.dirs["n1"], "dsik.sock"))
	w.update("x", func(c *state.ClusterVolume) { c.PendingDelete = true })
	w.until("it is gone", func() bool { return w.volume("x") == nil })
}

// TestDescribe: a plugin whose description the managers would reject, here for a line break in the node's ID, is left
// out. Otherwise the node would lose its place in the swarm.
func TestDescribe(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	stop, err := w.storage.Serve(filepath.Join(w.dirs["n1"], "odd.sock"), "host-n1\n")
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	if got := w.nodes["n1"].Describe(t.Context()); len(got) != 1 || got[0].PluginName != "disk" {
		t.Errorf("the node has the plugins %+v", got)
	}
}
