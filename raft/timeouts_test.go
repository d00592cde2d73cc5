package raft_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
)

// slowCluster is three managers on a virtual clock, whose disks can be slowed down.
type slowCluster struct {
	*rafttest.Cluster
	t      *testing.T
	writes map[string]*atomic.Int64 // how long a synced write takes, by ID
}

// adaptive is the timeout that leaves the choice to the managers.
const adaptive = 0

func withSlowCluster(t *testing.T, timeout time.Duration, test func(*testing.T, *slowCluster)) {
	bubbletest.Test(t, func(t *testing.T) {
		c := &slowCluster{t: t, writes: map[string]*atomic.Int64{}}
		c.Cluster = rafttest.NewCluster(t, 3, func(cfg *raft.Config) {
			write := new(atomic.Int64)
			c.writes[cfg.NodeID] = write
			cfg.HeartbeatTimeout, cfg.ElectionTimeout = timeout, timeout
			cfg.BeforeWrite = func() { pass(time.Duration(write.Load())) }
		})
		defer c.slowDown(0, c.Managers...)
		c.Propose(create("first"))
		pass(time.Second)
		test(t, c)
	})
}

// pass lets virtual time pass.
func pass(d time.Duration) { <-time.After(d) }

func (c *slowCluster) slowDown(write time.Duration, managers ...*rafttest.Manager) {
	for _, m := range managers {
		c.writes[m.ID].Store(int64(write))
	}
}

func (c *slowCluster) others(m *rafttest.Manager) []*rafttest.Manager {
	return slices.DeleteFunc(slices.Clone(c.Managers), func(o *rafttest.Manager) bool { return o == m })
}

func (c *slowCluster) kill(m *rafttest.Manager) {
	if err := c.Kill(c.Index(m)); err != nil {
		c.t.Fatal(err)
	}
}

// electedWithin returns the first of the managers that leads.
func (c *slowCluster) electedWithin(limit time.Duration, managers []*rafttest.Manager) *rafttest.Manager {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < limit; pass(10 * time.Millisecond) {
		for _, m := range managers {
			if m.Raft.IsLeader() {
				return m
			}
		}
	}
	c.t.Fatalf("no leader within %s", limit)
	return nil
}

// staysLeader checks that a leader commits changes for a while, without an election.
func (c *slowCluster) staysLeader(m *rafttest.Manager) {
	c.t.Helper()
	pass(100 * time.Millisecond)
	before := m.Raft.Timing().Elections
	for i := range 3 {
		if _, err := m.Raft.Propose(c.t.Context(), create(fmt.Sprint("n", i))); err != nil {
			c.t.Fatal(err)
		}
		pass(3 * time.Second)
	}
	if n := m.Raft.Timing().Elections - before; n > 0 {
		c.t.Errorf("%d further elections", n)
	}
}

// silence cuts a manager off for a time. To the others, it is like a process that gets no processor time.
func (c *slowCluster) silence(m *rafttest.Manager, d time.Duration) {
	c.Net.Isolate(m.Addr)
	pass(d)
	c.Net.Rejoin(m.Addr)
}

// stallLeaders makes the leader lose its term again and again.
func (c *slowCluster) stallLeaders() {
	for range 10 {
		c.silence(c.Leader(), 2*time.Second)
		pass(2 * time.Second)
	}
}

// growAllTimeouts stalls two different leaders, because a leader does not count its own stalls.
func (c *slowCluster) growAllTimeouts() {
	c.stallLeaders()
	c.transfer(c.Leader())
	c.stallLeaders()
}

func (c *slowCluster) transfer(leader *rafttest.Manager) {
	if err := leader.Raft.TransferLeadership(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	pass(time.Second)
}

func (c *slowCluster) wantLongestTimeout(want time.Duration) {
	c.t.Helper()
	var longest time.Duration
	for _, m := range c.Managers {
		longest = max(longest, m.Raft.Timing().ElectionTimeout)
	}
	if longest != want {
		c.t.Errorf("the longest timeout is %s, want %s", longest, want)
	}
}

// The first follower wins at its first attempt, in the time of its two writes and those of the voter.
func TestDeadLeaderWithSlowDisks(t *testing.T) {
	for _, write := range []time.Duration{100 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second} {
		t.Run(write.String(), func(t *testing.T) {
			withSlowCluster(t, adaptive, func(_ *testing.T, c *slowCluster) {
				old := c.Leader()
				c.slowDown(write, c.Managers...)
				c.kill(old)
				c.staysLeader(c.electedWithin(4*write+time.Second/2, c.others(old)))
			})
		})
	}
}

func TestSilentLeaderWithSlowDisks(t *testing.T) {
	withSlowCluster(t, adaptive, func(_ *testing.T, c *slowCluster) {
		old := c.Leader()
		c.slowDown(1250*time.Millisecond, c.Managers...)
		c.Net.Isolate(old.Addr)
		defer c.Net.Rejoin(old.Addr)
		c.staysLeader(c.electedWithin(30*time.Second, c.others(old)))
	})
}

// The only manager that can win has a quick disk, so only its failures tell it to wait longer.
func TestCandidateWaitsForSlowVoter(t *testing.T) {
	withSlowCluster(t, adaptive, func(_ *testing.T, c *slowCluster) {
		old := c.Leader()
		voter := c.others(old)[1]
		c.kill(voter)
		c.Propose(create("missed"))
		c.kill(old)
		c.Start(c.Index(voter))
		c.slowDown(1250*time.Millisecond, voter)
		c.staysLeader(c.electedWithin(40*time.Second, c.others(old)))
	})
}

func TestTransferWithSlowDisks(t *testing.T) {
	withSlowCluster(t, adaptive, func(t *testing.T, c *slowCluster) {
		old := c.Leader()
		c.slowDown(1250*time.Millisecond, c.Managers...)
		c.staysLeader(old)
		if err := old.Raft.TransferLeadership(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.electedWithin(5*time.Second, c.others(old))
	})
}

func TestTimeoutGrowsAndDecays(t *testing.T) {
	withSlowCluster(t, adaptive, func(_ *testing.T, c *slowCluster) {
		c.stallLeaders()
		c.wantLongestTimeout(10 * time.Second)
		pass(4 * time.Minute)
		c.wantLongestTimeout(time.Second)
		old := c.Leader()
		c.Net.Isolate(old.Addr)
		defer c.Net.Rejoin(old.Addr)
		c.electedWithin(6*time.Second, c.others(old))
	})
}

func TestGrownTimeout(t *testing.T) {
	for name, test := range map[string]func(*slowCluster, *rafttest.Manager){
		"followers wait for a silent leader, until it says that it has stepped down": func(c *slowCluster,
			leader *rafttest.Manager) {
			c.silence(leader, 3*time.Second)
			for _, m := range c.others(leader) {
				if m.Raft.IsLeader() {
					c.t.Errorf("%s did not wait", m.ID)
				}
			}
			c.electedWithin(2*time.Second, c.Managers)
		},
		"a dead leader is replaced at once": func(c *slowCluster, leader *rafttest.Manager) {
			c.kill(leader)
			c.electedWithin(time.Second/2, c.others(leader))
		},
		"heartbeats keep the lease while followers write": func(c *slowCluster, leader *rafttest.Manager) {
			c.transfer(leader) // to a follower that has its long timeout
			leader = c.Leader()
			c.slowDown(4*time.Second, c.others(leader)...)
			c.staysLeader(leader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowCluster(t, adaptive, func(_ *testing.T, c *slowCluster) {
				c.growAllTimeouts()
				leader := c.Leader()
				pass(time.Second)
				test(c, leader)
			})
		})
	}
}

func TestExplicitTimeoutHolds(t *testing.T) {
	withSlowCluster(t, time.Second, func(_ *testing.T, c *slowCluster) {
		c.stallLeaders()
		c.wantLongestTimeout(time.Second)
	})
}

func TestOtherFaultsKeepTheTimeout(t *testing.T) {
	for name, fault := range map[string]func(*slowCluster, *rafttest.Manager){
		"killed leaders": func(c *slowCluster, leader *rafttest.Manager) {
			c.kill(leader)
			pass(time.Second)
			c.Start(c.Index(leader))
		},
		"leaders without power": func(c *slowCluster, leader *rafttest.Manager) { c.silence(leader, 12*time.Second) },
		"a follower that is cut off": func(c *slowCluster, leader *rafttest.Manager) {
			c.silence(c.others(leader)[0], 5*time.Second)
		},
		"a manager that is alone": func(c *slowCluster, leader *rafttest.Manager) {
			follower := c.others(leader)[0]
			c.kill(follower)
			c.kill(leader)
			pass(5 * time.Second)
			c.Start(c.Index(follower))
			c.Start(c.Index(leader))
		},
		"transfers": (*slowCluster).transfer,
	} {
		t.Run(name, func(t *testing.T) {
			withSlowCluster(t, adaptive, func(_ *testing.T, c *slowCluster) {
				for range 4 {
					fault(c, c.Leader())
					pass(4 * time.Second)
					c.wantLongestTimeout(time.Second)
				}
			})
		})
	}
}

// The followers have heard the leader at different times, which must not make their turns coincide.
func TestSilentLeaderCostsOneElection(t *testing.T) {
	withSlowCluster(t, time.Second, func(_ *testing.T, c *slowCluster) {
		for range 200 {
			leader := c.Leader()
			pass(time.Second) // Leader has sent both a heartbeat
			c.Net.Isolate(leader.Addr)
			c.electedWithin(1200*time.Millisecond, c.others(leader))
			c.Net.Rejoin(leader.Addr)
			pass(2 * time.Second)
		}
	})
}
