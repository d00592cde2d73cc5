package logsearch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

// swarmOf is a swarm with the service shop_web, whose nodes answer from memory.
type swarmOf struct {
	t        *testing.T
	store    *state.Store
	proposer *rafttest.Proposer

	mu    sync.Mutex
	lines map[string][]logs.Line
	// faults says which nodes "refuse", "break" off their answers, or "hang".
	faults map[string]string
}

func newSwarm(t *testing.T, nodes ...string) *swarmOf {
	s := &swarmOf{t: t, store: state.New(), lines: map[string][]logs.Line{}, faults: map[string]string{}}
	s.proposer = rafttest.NewProposer(s.store)
	s.apply(state.Create, &state.Service{ID: "web", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{
		Name: "shop_web", Labels: map[string]string{state.LabelStack: "shop"},
	}}})
	for _, name := range nodes {
		s.addNode(name)
	}
	return s
}

func (s *swarmOf) apply(action state.Action, o state.Object) {
	s.t.Helper()
	op := state.Op{Action: action, Object: o, Expected: o.Head().Modified}
	if _, err := s.proposer.Propose(s.t.Context(), state.Batch{Ops: []state.Op{op}, Time: time.Now()}); err != nil {
		s.t.Fatal(err)
	}
}

func (s *swarmOf) addNode(name string) {
	n := &state.Node{ID: name, Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
	n.Description.Hostname = name
	s.apply(state.Create, n)
}

func (s *swarmOf) setDown(name string) {
	n := s.store.View().Node(name).Clone()
	n.Status.State = swarm.NodeStateDown
	s.apply(state.Update, n)
}

func (s *swarmOf) addTask(node string) {
	s.apply(state.Create, &state.Task{ID: "on" + node, ServiceID: "web", NodeID: node,
		Status: swarm.TaskStatus{State: swarm.TaskStateRunning}})
}

// write adds lines with the present time to a node's log.
func (s *swarmOf) write(node string, texts ...string) {
	s.mu.Lock()
	for _, text := range texts {
		s.lines[node] = append(s.lines[node], logs.Line{Time: time.Now(), Stream: logs.Stdout, Text: []byte(text),
			Source: &logs.Source{Task: node}})
	}
	s.mu.Unlock()
	<-time.After(time.Second)
}

func (s *swarmOf) setFault(node, fault string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults[node] = fault
}

func (s *swarmOf) look(node string, q logs.Query) (lines []logs.Line, fault string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.lines[node] {
		ofStack := q.StackID == nil || *q.StackID == l.Source.StackID
		if ofStack && logs.NewMatcher(q).Matches(l) {
			lines = append(lines, l)
		}
	}
	return lines, s.faults[node]
}

func (s *swarmOf) ask(ctx context.Context, n *state.Node, q logs.Query) (io.ReadCloser, error) {
	sent, fault := s.look(n.ID, q)
	if fault == "refuse" {
		return nil, errors.New("refused")
	}
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		out := logs.NewWriter(w, nil)
		defer out.Flush()
		switch fault {
		case "break":
			_ = out.Write(sent[0])
			return
		case "hang":
			<-ctx.Done()
			return
		}
		_ = out.WriteExisting(logs.Last(logs.Slice(sent...), q.Tail))
		for q.Follow && fault == "" && ctxtime.Sleep(ctx, 100*time.Millisecond) == nil {
			var all []logs.Line
			if all, fault = s.look(n.ID, q); fault == "" {
				_, sent = logs.Each(logs.Slice(all[len(sent):]...), out.Write), all
			}
		}
	}()
	return r, nil
}

func (s *swarmOf) confirm(context.Context) error {
	if _, fault := s.look("leader", logs.Query{}); fault != "" {
		return errors.New(fault)
	}
	return nil
}

// search runs a search beside some events, and returns its lines.
func (s *swarmOf) search(q logs.Query, events func()) string {
	var stream strings.Builder
	var running sync.WaitGroup
	running.Go(func() {
		out := logs.NewWriter(&stream, nil)
		search := Search{Query: q, View: s.store.View, Confirm: s.confirm, Ask: s.ask}
		if err := errors.Join(search.Run(s.t.Context(), out), out.Flush()); err != nil {
			s.t.Error(err)
		}
	})
	synctest.Wait()
	events()
	running.Wait()
	var got []string
	d := logs.NewDecoder(strings.NewReader(stream.String()))
	for range 2 {
		err := logs.Each(d, func(l logs.Line) error {
			if l.Stream != logs.Warning && l.Source.Node != l.Source.Task {
				s.t.Errorf("%s is said to be from %s", l.Text, l.Source.Node)
			}
			got = append(got, string(l.Text))
			return nil
		})
		if err != nil {
			s.t.Error(err)
		}
	}
	if d.Done() != q.Follow {
		s.t.Errorf("the last record is wrong:\n%s", &stream)
	}
	return strings.Join(got, "|")
}

func TestMergeAndWarning(t *testing.T) {
	const missing = "|some logs may be missing: "
	for name, tt := range map[string]struct {
		before, during func(*swarmOf)
		tail           *int
		want           string
	}{
		"all answer": {want: "1|2|3|4"},
		"tail":       {tail: new(3), want: "2|3|4"},
		"down":       {before: func(s *swarmOf) { s.setDown("b") }, want: "1|3" + missing + "b is down"},
		"refuses": {before: func(s *swarmOf) { s.setFault("b", "refuse") },
			want: "1|3" + missing + "b does not answer"},
		"breaks off": {before: func(s *swarmOf) { s.setFault("b", "break") },
			want: "1|2|3" + missing + "b does not answer"},
		"dies": {before: func(s *swarmOf) { s.setFault("b", "hang") }, during: func(s *swarmOf) { s.setDown("b") },
			want: "1|3" + missing + "b does not answer"},
		"replaced": {before: func(s *swarmOf) { s.addTask("gone") }, want: "1|2|3|4" + missing + "a node was removed"},
		"many are down": {before: func(s *swarmOf) {
			for i := range 5 {
				s.addNode(fmt.Sprint("n", i))
				s.setDown(fmt.Sprint("n", i))
			}
		}, want: "1|2|3|4" + missing + "n0 is down, n1 is down, n2 is down, and 2 more"},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			s := newSwarm(t, "a", "b")
			for i := range 4 {
				s.write("ab"[i%2:][:1], fmt.Sprint(i+1))
			}
			if tt.before != nil {
				tt.before(s)
			}
			got := s.search(logs.Query{Stack: "shop", Tail: tt.tail}, func() {
				if tt.during != nil {
					tt.during(s)
				}
			})
			if got != tt.want {
				t.Errorf("%s: got %q, want %q", name, got, tt.want)
			}
		})
	}
}

func TestRemovedNodeAndForgottenDeploy(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		s := newSwarm(t, "a")
		s.addTask("gone")
		got := s.search(logs.Query{Stack: "shop", Deploy: 3}, func() {})
		if want := "some logs may be missing: a node was removed"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestFollow: a node restarts between lines with the same time, another joins, and the service is removed.
func TestFollow(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		s := newSwarm(t, "a")
		s.write("a", "old", "1")
		got := s.search(logs.Query{Service: "shop_web", Tail: new(1), Follow: true}, func() {
			<-time.After(3 * time.Minute)
			s.write("a", "2", "3")
			s.setFault("a", "refuse")
			s.mu.Lock()
			twin := s.lines["a"][3]
			twin.Text = []byte("4")
			s.lines["a"] = append(s.lines["a"], twin)
			s.mu.Unlock()
			<-time.After(2 * patience)
			s.setFault("a", "")
			s.write("a", "5")
			s.addNode("b")
			s.write("b", "6")
			s.setFault("b", "refuse")
			s.write("b", "7")
			s.setFault("b", "")
			s.apply(state.Delete, s.store.View().Service("web"))
		})
		if want := "1|2|3|a does not answer: its lines will follow when it is back|4|5|6|7"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestDeployOfOneStack: three stacks have had one name, and each had a deploy 1.
func TestDeployOfOneStack(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		s := newSwarm(t, "a")
		s.apply(state.Create, &state.Cluster{ID: "swarm", Level: state.Level})
		s.write("a", "unnamed", "removed")
		s.lines["a"][1].Source.StackID = "second"
		first := logs.Query{Stack: "shop", Deploy: 1}
		if got := s.search(first, func() {}); got != "removed" {
			t.Errorf("without a stack: %q", got)
		}
		s.apply(state.Create, &state.Deploy{Stack: "shop", Number: 1, StackID: "third"})
		s.write("a", "present", "the removed one stops")
		s.lines["a"][2].Source.StackID, s.lines["a"][3].Source.StackID = "third", "second"
		if got := s.search(first, func() {}); got != "present" {
			t.Errorf("with a new stack: %q", got)
		}
	})
}

// TestResumedSearch: a node that is away at first is later asked from the client's time for it.
func TestResumedSearch(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		s := newSwarm(t, "a")
		s.write("a", "printed")
		q := logs.Query{Stack: "shop", Follow: true, NodeSince: logs.NodeTimes{"a": time.Now()}}
		s.write("a", "missed")
		s.setFault("a", "refuse")
		got := s.search(q, func() {
			s.setFault("a", "")
			s.write("a", "new")
			s.apply(state.Delete, s.store.View().Service("web"))
		})
		if want := "some logs may be missing: a does not answer|missed|new"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestHeartbeat: a silent search sends the time, and one that its manager ends does not claim to be done.
func TestHeartbeat(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		s := newSwarm(t, "a")
		ctx, cancel := context.WithTimeout(t.Context(), 5*logs.Heartbeat/2)
		defer cancel()
		var stream strings.Builder
		search := Search{Query: logs.Query{Follow: true}, View: s.store.View, Ask: s.ask}
		err := search.Run(ctx, logs.NewWriter(&stream, nil))
		if text := stream.String(); err != nil || strings.Count(text, "t ") != 3 || strings.Contains(text, "done") {
			t.Errorf("%v:\n%s", err, text)
		}
	})
}

// TestFollowOnARestartedManager: its state lacks the service until there is a leader.
func TestFollowOnARestartedManager(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		s := newSwarm(t, "a")
		s.setFault("leader", "refuse")
		got := s.search(logs.Query{Service: "newer", Follow: true}, func() {
			s.write("a", "1")
			s.apply(state.Create, &state.Service{ID: "newer", Spec: swarm.ServiceSpec{
				Annotations: swarm.Annotations{Name: "newer"}}})
			s.setFault("leader", "")
			s.write("a", "2")
			s.write("a", "3")
			s.apply(state.Delete, s.store.View().Service("newer"))
		})
		if got != "1|2|3" {
			t.Errorf("got %q", got)
		}
	})
}
