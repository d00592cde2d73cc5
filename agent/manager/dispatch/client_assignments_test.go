package dispatch

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/sched/assign/assigntest"
	"github.com/meshswarm/meshswarm/state"
)

// recordingSet notes what each delta of a node has brought.
type recordingSet struct {
	*assign.Set
	node *node
}

func (s recordingSet) Apply(d state.Delta) (state.Assignments, error) {
	s.node.mu.Lock()
	s.node.deltas = append(s.node.deltas, d)
	s.node.mu.Unlock()
	return s.Set.Apply(d)
}

func (n *node) takeDeltas() []state.Delta {
	n.mu.Lock()
	defer n.mu.Unlock()
	deltas := n.deltas
	n.deltas = nil
	return deltas
}

// settle waits until the leader has all statuses of a node, and the low-water mark has reached the store's index.
func (f *swarmFixture) settle(n *node) {
	f.t.Helper()
	polltest.Until(f.t, "acknowledgements", func() bool { return n.client.Unreported() == 0 })
	index := f.store.Index()
	n.client.lowWater.addWaiter(index)
	defer n.client.lowWater.removeWaiter(index)
	polltest.Until(f.t, "the low-water mark", func() bool {
		known, _ := n.client.lowWater.reached()
		return known == index
	})
}

func TestNewLeaderRepeatsNothing(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	first, second := f.startManager("m1").lead(), f.startManager("m2")
	f.addTask("t1", "n1", swarm.TaskStateAssigned)
	n := f.startNode("n1", first, second)
	polltest.Until(t, "the task", func() bool { return n.has("t1") })
	running := swarm.TaskStatus{Timestamp: time.Now(), State: swarm.TaskStateRunning, Message: "started"}
	n.client.Report("t1", running)
	f.settle(n)
	n.takeDeltas()

	first.stopTerm()
	n.client.Report("t1", running)
	if n.client.Unreported() > 0 {
		t.Error("the node repeats a status")
	}
	f.addTask("t2", "n2", swarm.TaskStateAssigned) // the mark has to move, although the node has no news
	second.lead()
	f.settle(n)
	for _, d := range n.takeDeltas() {
		if d.Full || d.Shares > 0 || len(d.Set.Tasks) > 0 {
			t.Errorf("the leader repeats %+v", d)
		}
	}
	if !n.has("t1") {
		t.Error("the node has lost its task")
	}
}

func TestResumeAfterRestoredBackup(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	f.addNode("n1", swarm.NodeRoleWorker)
	f.addTask("runs", "n1", swarm.TaskStateAssigned)
	f.addTask("fails", "n1", swarm.TaskStateAssigned)
	restored := &swarmFixture{t: t, store: state.New(), authority: f.authority}
	var backup bytes.Buffer
	if err := errors.Join(f.store.View().Snapshot(&backup), restored.store.Restore(&backup)); err != nil {
		t.Fatal(err)
	}
	restored.proposer = rafttest.NewProposer(restored.store)
	first, second := f.startManager("m1").lead(), restored.startManager("m2")
	n := f.runNode("n1", first, second)
	polltest.Until(t, "the tasks", func() bool { return n.has("runs", "fails") })
	reports := map[string]swarm.TaskState{"runs": swarm.TaskStateRunning, "fails": swarm.TaskStateFailed}
	for id, st := range reports {
		n.client.Report(id, swarm.TaskStatus{State: st})
	}
	for i := range 5 {
		f.addTask(fmt.Sprint("later", i), "n1", swarm.TaskStateAssigned)
	}
	f.settle(n)

	first.stopTerm()
	second.lead()
	polltest.Until(t, "the tasks of the backup", func() bool { return n.has("runs", "fails") })
	restored.settle(n)
	for id, want := range reports {
		if got := restored.store.View().Task(id).Status.State; got != want {
			t.Errorf("task %q is %s, want %s", id, got, want)
		}
	}
}

// firstUpdate returns the messages of a session's first update, from a leader that has just begun.
func (f *swarmFixture) firstUpdate(digest *assign.Digest, edit func(*assign.Update)) (messages [][]byte) {
	a := assign.NewAssigner()
	a.Start(f.store.View())
	s := a.Subscribe("n1")
	s.Resume(digest)
	u, _ := s.Next(false)
	if edit != nil {
		edit(&u)
	}
	e := updateEncoder{send: func(sent ...[]byte) error {
		for _, m := range sent {
			messages = append(messages, slices.Clone(m))
		}
		return nil
	}}
	if err := e.encode(&u); err != nil {
		f.t.Fatal(err)
	}
	return messages
}

// Whatever became of the second of three sessions, the third one leaves the node with the right assignments.
func TestResumeAfterUnusualSession(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		ignoresDigest bool
		edit          func(*assign.Update)
		lost          int // of its last messages
		resumes       bool
	}{
		"complete":             {resumes: true},
		"broken between parts": {lost: 1, resumes: true},
		"broken after a share": {lost: 2, resumes: true},
		"broken full update":   {ignoresDigest: true, lost: 1, resumes: true},
		"damaged share":        {edit: func(u *assign.Update) { u.Shares = append(u.Shares, u.Shares[0][:9]) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newSwarm(t)
			c, err := NewClient(ClientConfig{
				RPC: &rpc.Client{}, Managers: func() []string { return nil }, Facts: func() Facts { return Facts{} },
				Handler: &node{},
			})
			if err != nil {
				t.Fatal(err)
			}
			deliver := func(messages [][]byte) {
				s := &clientSession{Client: c, ctx: t.Context(), toSend: make(chan upMessage, 1)}
				for _, m := range slices.Insert(messages, 0, encoded(t, downMessage{Welcome: &welcome{}})) {
					if err := s.handle(m); err != nil {
						t.Fatal(err)
					}
				}
			}
			f.addNode("n1", swarm.NodeRoleWorker)
			deliver(f.firstUpdate(c.digest(), nil))

			f.addNode("n2", swarm.NodeRoleWorker)
			for _, id := range []string{"t1", "t2"} { // one part each
				status := swarm.TaskStatus{State: swarm.TaskStateAssigned, Message: longText(maxPart / 2)}
				f.create(&state.Task{ID: id, NodeID: "n1", Status: status})
			}
			digest := c.digest()
			if tt.ignoresDigest {
				digest = nil
			}
			messages := f.firstUpdate(digest, tt.edit)
			deliver(messages[:len(messages)-tt.lost])

			f.propose(state.Op{Action: state.Delete, Object: f.store.View().Node("n2")})
			digest = c.digest()
			if resumes := digest != nil; resumes != tt.resumes {
				t.Errorf("resumes: %v", resumes)
			}
			deliver(f.firstUpdate(digest, nil))
			got, _, _ := c.latest.take()
			if set, remove, differ := assigntest.Diff(got, assigntest.Assign(f.store.View(), "n1")); differ {
				t.Errorf("lacks the tasks %v, has too many: %+v", slices.Sorted(maps.Keys(set.Tasks)), remove)
			}
		})
	}
}
