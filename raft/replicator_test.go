package raft_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
)

// countingStream counts the requests that a manager sends, and can make one of them fail.
type countingStream struct {
	raft.Stream
	*requests
}

type requests struct {
	sent atomic.Int64
	// failing is how many of the next requests with entries break their connection.
	failing atomic.Int64
}

func (s countingStream) Dial(id, addr string, timeout time.Duration) (net.Conn, error) {
	c, err := s.Stream.Dial(id, addr, timeout)
	if err != nil {
		return nil, err
	}
	return countingConn{c, s.requests}, nil
}

type countingConn struct {
	net.Conn
	*requests
}

func (c countingConn) Write(p []byte) (int, error) {
	const longestWithoutEntries = 200
	c.sent.Add(1)
	if len(p) > longestWithoutEntries && c.failing.Add(-1) >= 0 {
		_ = c.Close()
	}
	return c.Conn.Write(p)
}

func withCountedCluster(t *testing.T, test func(*testing.T, *rafttest.Cluster, *requests)) {
	bubbletest.Test(t, func(t *testing.T) {
		counted := new(requests)
		c := rafttest.NewCluster(t, 3, func(cfg *raft.Config) {
			cfg.HeartbeatTimeout, cfg.ElectionTimeout = adaptive, adaptive
			cfg.Stream = countingStream{cfg.Stream, counted}
		})
		c.Propose(create("first"))
		pass(time.Second)
		test(t, c, counted)
	})
}

func wantApplied(t *testing.T, c *rafttest.Cluster, index uint64) {
	t.Helper()
	for _, m := range c.Managers {
		if got := m.Store.Index(); got < index {
			t.Fatalf("%s has applied entry %d, want %d", m.ID, got, index)
		}
	}
}

func TestIdleLeaderSendsLittleButHeartbeats(t *testing.T) {
	withCountedCluster(t, func(t *testing.T, _ *rafttest.Cluster, counted *requests) {
		const followers, seconds = 2, 100
		counted.sent.Store(0)
		pass(seconds * time.Second)
		if rate := float64(counted.sent.Load()) / followers / seconds; rate > 7.5 {
			t.Errorf("each follower gets %.1f requests a second, of which 6.7 are heartbeats", rate)
		}
	})
}

// hashicorp/raft's default would take 50 to 100 ms.
func TestFollowersLearnOfCommitAtOnce(t *testing.T) {
	withCountedCluster(t, func(t *testing.T, c *rafttest.Cluster, _ *requests) {
		for _, name := range []string{"a", "b", "c", "d"} {
			index := c.Propose(create(name))
			pass(49 * time.Millisecond)
			wantApplied(t, c, index)
			if err := c.Leader().Raft.TransferLeadership(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A follower with a slow disk confirms an entry long after it was committed.
func TestFollowersLearnOfSlowCommit(t *testing.T) {
	withSlowCluster(t, adaptive, func(t *testing.T, c *slowCluster) {
		const write = 300 * time.Millisecond
		c.slowDown(write, c.others(c.Leader())[0])
		index := c.Propose(create("slow"))
		pass(write + 49*time.Millisecond)
		wantApplied(t, c.Cluster, index)
	})
}

func TestRestartedFollowerLearnsOfOldCommits(t *testing.T) {
	withCountedCluster(t, func(t *testing.T, c *rafttest.Cluster, _ *requests) {
		index := c.Leader().Store.Index()
		follower := (c.Index(c.Leader()) + 1) % len(c.Managers)
		for range 10 {
			if err := c.Kill(follower); err != nil {
				t.Fatal(err)
			}
			c.Start(follower)
			pass(900 * time.Millisecond) // each pooled connection costs a heartbeat
			wantApplied(t, c, index)
		}
	})
}

func TestEntriesAreSentAgainAtOnce(t *testing.T) {
	withCountedCluster(t, func(t *testing.T, c *rafttest.Cluster, counted *requests) {
		counted.failing.Store(2) // one for each follower
		began := time.Now()
		c.Propose(create("second"))
		if took := time.Since(began); took == 0 || took > 110*time.Millisecond {
			t.Errorf("a change took %v after its connections broke", took)
		}
	})
}
