package swarmtest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A change of leader costs healthy nodes nothing: they follow at once, and keep their tasks.
func TestStalledLeaderIsReplaced(t *testing.T) {
	Run(t, Size{Managers: 3, Workers: 3}, func(s *Swarm) {
		s.Deploy("shop", Service("web", 12))
		before := running(s, "web")
		s.Pass(returnTime)
		old := stallLeader(s)
		s.Eventually(10*time.Second, "another leader", func() error {
			if s.Leader() == old {
				return errors.New("the stalled one leads")
			}
			return nil
		})
		s.Eventually(500*time.Millisecond, "the nodes follow", func() error { return s.AllFollow(old) })
		s.Pass(time.Minute)
		for _, c := range before {
			if c.Node != old && !c.Running() {
				s.Errorf("%s on %s was stopped", c.Task.Task.Name(), c.Node)
			}
		}
		s.Heal()
		s.AwaitRest()
	})
}

// stallLeader makes the leader too slow for Raft, and leaves it hanging in a write, so that it does not notice the next
// election. Its heartbeats still reach the nodes.
func stallLeader(s *Swarm) *Node {
	leader := s.Leader()
	leader.Disk.Stall()
	go func() { _, _ = createConfig(s.Context(), leader) }()
	s.Pass(100 * time.Millisecond)
	leader.Network.Slow(400 * time.Millisecond) // in two steps, because a long gap would end the sessions
	s.Pass(time.Second)
	leader.Network.Slow(1600 * time.Millisecond)
	return leader
}

func TestElectionsAdaptToSlowDisks(t *testing.T) {
	Run(t, Size{Managers: 3}, func(s *Swarm) {
		restartLeaderOnSlowDisks(s, 1500*time.Millisecond)
		s.Heal()
		s.AwaitRest()
		s.Pass(5 * time.Minute)
		s.Leader().PowerOff()
		s.Eventually(3*time.Second, "a quick election", func() error { return hasLeader(s) })
	})
}

func restartLeaderOnSlowDisks(s *Swarm, write time.Duration) {
	leader := s.Leader()
	for _, m := range s.Managers {
		m.Disk.Slow(write)
	}
	leader.Kill()
	leader.Start()
	s.Eventually(time.Minute, "an election on slow disks", func() error { return hasLeader(s) })
	s.Eventually(time.Minute, "a change on slow disks", func() error {
		_, err := createConfig(s.Context(), s.Leader())
		return err
	})
}

func hasLeader(s *Swarm) error {
	if s.Leading() == nil {
		return errNoLeader
	}
	return nil
}

func TestSilentNodesAreReplacedGradually(t *testing.T) {
	Run(t, Size{Managers: 3, Workers: 2}, func(s *Swarm) {
		s.Deploy("shop", Service("web", replicas))
		if turns := loseTogether(s, append(followers(s)[:1], s.Workers...)); turns != 3 {
			s.Errorf("the tasks of %d nodes were replaced, want 3", turns)
		}
	})
}

// loseTogether cuts off some of five nodes. All their tasks of web must be replaced, one node's at a time. It returns
// how many of the nodes had such tasks.
func loseTogether(s *Swarm, lost []*Node) (turns int) {
	lostSlots := map[int]*Node{}
	for _, task := range s.View().Tasks() {
		isWanted := task.ServiceName == "web" && task.DesiredState == swarm.TaskStateRunning && task.NodeID != ""
		if isWanted && slices.Contains(lost, s.Node(task.NodeID)) {
			lostSlots[task.Slot] = s.Node(task.NodeID)
		}
	}
	began := time.Now()
	for _, n := range lost {
		n.Network.Cut()
	}
	replaced := map[*Node]time.Time{}
	s.Eventually(2*time.Minute, "the tasks run elsewhere", func() error {
		for _, c := range running(s, "web") {
			if from := lostSlots[c.Task.Task.Slot]; from != nil && c.Started.After(began) {
				replaced[from] = c.Started
				delete(lostSlots, c.Task.Task.Slot)
			}
		}
		if len(lostSlots) > 0 {
			return fmt.Errorf("these slots are left: %v", lostSlots)
		}
		return nil
	})
	for i, at := range slices.SortedFunc(maps.Values(replaced), time.Time.Compare) {
		if after := at.Sub(began); after < time.Duration(i)*10*time.Second {
			s.Errorf("the tasks of %d nodes were replaced within %v", i+1, after)
		}
	}
	return len(replaced)
}

// The holder falls silent last, so the turn of its other tasks comes after more than 20 s.
func TestFailoverDoesNotWaitItsTurn(t *testing.T) {
	Run(t, Size{Managers: 1, Workers: 4}, func(s *Swarm) {
		db := Database("db", 5*time.Second)
		db.Labels[state.LabelVolumeCopies] = "4"
		s.Must(s.Leader().SetAvailability(s.Context(), s.Leader(), swarm.NodeAvailabilityPause))
		s.Deploy("shop", Service("web", 8), db)
		holder := s.AwaitCopies("db")
		others := slices.DeleteFunc(slices.Clone(s.Workers), func(n *Node) bool { return n == holder })
		others[0].PowerOff()
		others[1].PowerOff()
		s.Pass(time.Second)
		holder.PowerOff()
		awaitFailover(s, holder, 12*time.Second)
	})
}

func awaitFailover(s *Swarm, from *Node, limit time.Duration) {
	s.Helper()
	s.Eventually(limit, "the failover from "+from.Name, func() error {
		if writers := s.Writers("db"); len(writers) != 1 || writers[0] == from {
			return fmt.Errorf("the writers are %v", writers)
		}
		return nil
	})
}

func running(s *Swarm, service string) []Container {
	return slices.DeleteFunc(s.Containers(service), func(c Container) bool { return !c.Running() })
}

func followers(s *Swarm) []*Node {
	leader := s.Leader()
	return slices.DeleteFunc(slices.Clone(s.Managers), func(n *Node) bool { return n == leader })
}
