package apiserver

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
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
