package apiserver

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func (c *fakeCluster) setWorker(t *testing.T, to swarm.NodeState) {
	n := c.store.View().Node(testWorker).Clone()
	n.Status.State = to
	c.change(t, n)
}

func TestStreamEndsWithItsNode(t *testing.T) {
	defer func(before time.Duration) { downPatience = before }(downPatience)
	downPatience = 0
	fc := newFakeCluster(t)
	socket, task := proxyLabIn(t, fc)

	conn, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST /meshswarm/tasks/%s/port/80 HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\n"+
		"Upgrade: tcp\r\nContent-Length: 0\r\n\r\n", task)
	in := bufio.NewReader(conn)
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("the upgrade: %+v, %v", resp, err)
	}

	fc.setWorker(t, swarm.NodeStateDown)

	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadAll(in); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the stream is still open")
	}
}

func TestShortOutagesAreNoLoss(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const patience = time.Minute
		fc := newFakeCluster(t)
		lost := make(chan struct{})
		go func() {
			defer close(lost)
			awaitLoss(t.Context(), fc.store, testWorker, patience)
		}()

		for i, step := range []struct {
			state  swarm.NodeState
			lasts  time.Duration
			isLoss bool
		}{
			{state: swarm.NodeStateDown, lasts: patience - time.Second},
			{state: swarm.NodeStateReady, lasts: time.Hour},
			{state: swarm.NodeStateDown, lasts: patience - time.Second},
			{state: swarm.NodeStateDown, lasts: 2 * time.Second, isLoss: true},
		} {
			fc.setWorker(t, step.state)

			isLoss := false
			select {
			case <-lost:
				isLoss = true
			case <-time.After(step.lasts):
			}
			if isLoss != step.isLoss {
				t.Fatalf("in step %d, the node counts as lost: %v, want %v", i, isLoss, step.isLoss)
			}
		}
	})
}

// lateReplica forwards a follower's requests, and lets its store catch up only when it has asked the leader.
type lateReplica struct {
	toLeader http.RoundTripper
	catchUp  func()
}

func (l lateReplica) RoundTrip(r *http.Request) (*http.Response, error) {
	l.catchUp()
	return l.toLeader.RoundTrip(r)
}

// `meshswarm run` attaches to its task as soon as the leader calls that ready.
func TestFollowerReachesTaskThatOnlyTheLeaderKnows(t *testing.T) {
	leader, follower := newFakeCluster(t), newFakeCluster(t)
	follower.self = testWorker
	leaderServer, _ := start(t, Config{Node: managerNode(leader)})
	forwarded := httptest.NewServer(leaderServer.Handler())
	defer forwarded.Close()

	id := state.NewID()
	startTask := func(c *fakeCluster) {
		c.apply(t, state.Op{Action: state.Create, Object: &state.Task{
			ID: id, ServiceID: id, NodeID: testWorker, DesiredState: swarm.TaskStateRunning,
			Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
		}})
	}
	startTask(leader)

	node := managerNode(follower)
	node.status.NodeID = testWorker
	replica := lateReplica{&toServer{url: forwarded.URL}, sync.OnceFunc(func() { startTask(follower) })}
	_, c := start(t, Config{
		Node: node, Engine: startEngine(t, viewerEngine(new(atomic.Int32))),
		Member: memberWith(Member{Forward: replica, Dialer: fakeDialer{task: id}}),
	})

	code, _, text := raw(t, socketOf(c), http.MethodGet, "/meshswarm/tasks/"+id+"/engine/containers/task/top", "")
	if code != http.StatusOK {
		t.Errorf("the follower answers %d %s, want 200", code, text)
	}
}
