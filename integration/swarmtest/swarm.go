package swarmtest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// Size is the number of a swarm's nodes. They are named m1, m2, … and w1, w2, ….
type Size struct {
	Managers, Workers int
	// Memory is what each machine has for containers, in bytes. With 0 it is unlimited, and not measured.
	Memory int64
}

// Swarm is a running swarm. Methods that wait or cause faults are for the test's own goroutine.
type Swarm struct {
	*testing.T
	// Nodes has the Managers, and then the Workers.
	Nodes, Managers, Workers []*Node

	*world
	network  *network
	observer *observer
}

// world is what a swarm shares with those that are recovered from its backups.
type world struct {
	dir      string
	memory   int64 // see Size
	history  *history
	machines []*Node
	watchers sync.WaitGroup
	// imageVolumes has the VOLUMEs of images, and imageSettings the paths that they only read, by their names.
	imageVolumes, imageSettings sync.Map

	watchWrites atomic.Pointer[func(c Container, m Mount, found, written Write)]
}

// Run starts a swarm, and calls scenario when all its nodes are ready.
func Run(t *testing.T, size Size, scenario func(*Swarm)) {
	t.Helper()
	dir := tempDir(t)
	if err := errors.Join(startCodecs(t.Context(), dir), startImageCodecs(t.Context(), dir)); err != nil {
		t.Fatal(err)
	}

	inBubble(t, func(t *testing.T) {
		w := &world{dir: dir, history: &history{began: time.Now()}}
		w.memory = size.Memory
		s := w.newSwarm(t, w.newNames("m", size.Managers), w.newNames("w", size.Workers))
		t.Cleanup(s.stop)

		s.Must(s.Managers[0].createSwarm(s.Context()))
		s.start()
		scenario(s)
	})
}

// newSwarm returns machines that are off, in a network of their own.
func (w *world) newSwarm(t *testing.T, managers, workers []string) *Swarm {
	s := &Swarm{T: t, world: w, network: &network{hosts: map[netip.Addr]*host{}, parted: map[[2]*host]bool{}}}
	s.observer = &observer{swarm: s, outages: map[string][]outage{}, failovers: map[string]int{}}

	for _, name := range managers {
		s.Managers = append(s.Managers, s.newNode(name))
	}
	for _, name := range workers {
		s.Workers = append(s.Workers, s.newNode(name))
	}

	w.watchers.Go(func() { s.keepWriting(t.Context()) })
	w.watchers.Go(func() { s.noteLeaders(t.Context()) })
	return s
}

// newNames returns names that no machine has had.
func (w *world) newNames(prefix string, count int) (names []string) {
	for number := 1; len(names) < count; number++ {
		name := fmt.Sprint(prefix, number)
		if !slices.ContainsFunc(w.machines, func(n *Node) bool { return n.Name == name }) {
			names = append(names, name)
		}
	}
	return names
}

// tempDir returns a directory for the nodes' files, in memory if there is room: real syncs would take most of the time.
func tempDir(t *testing.T) string {
	const memory, room = "/dev/shm", 1 << 30
	var fs unix.Statfs_t
	if unix.Statfs(memory, &fs) != nil || int64(fs.Bavail)*fs.Bsize < room {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "meshswarm-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// start starts the first manager, which has its identity, and joins the other nodes.
func (s *Swarm) start() {
	first := s.Managers[0]
	first.Start()
	tokens := s.View().Cluster().JoinTokens
	for _, n := range s.Nodes[1:] {
		token := tokens.Worker
		if slices.Contains(s.Managers, n) {
			token = tokens.Manager
		}
		s.Must(n.join(s.Context(), first, token))
		n.Start()
	}
	s.Eventually(time.Minute, "the swarm starts", func() error {
		voters := slices.DeleteFunc(first.cluster().Members(), func(m state.Member) bool { return !m.Voter })
		if len(voters) < len(s.Managers) {
			return errors.New("a manager has no vote")
		}
		if s.View().Level() < state.Level {
			return errors.New("it has not reached this program's level")
		}
		return s.AllFollow()
	})
}

// stop ends the nodes of all swarms. The bubble then fails the test if a goroutine is left.
func (s *Swarm) stop() {
	s.watchers.Wait()
	if s.Failed() || *withLogs {
		s.Logf("the swarm's history:\n%s", s.history.print(s.machines))
	}
	for _, n := range s.machines {
		n.Kill()
	}
	for _, n := range s.machines {
		n.awaitEnd()
	}
	s.Pass(5 * time.Minute) // the last timeouts of libraries
}

// Notef adds a line to the history.
func (s *Swarm) Notef(format string, args ...any) { fmt.Fprintf(s.history, format+"\n", args...) }

// Errorf fails the test, and marks the moment in the history.
func (s *Swarm) Errorf(format string, args ...any) {
	s.Helper()
	s.Notef("FAILURE: "+format, args...)
	s.T.Errorf(format, args...)
}

// Must ends the test after an error.
func (s *Swarm) Must(err error) {
	s.Helper()
	if err != nil {
		s.Errorf("%v", err)
		s.FailNow()
	}
}

// Pass lets virtual time pass.
func (s *Swarm) Pass(d time.Duration) { <-time.After(d) }

// Eventually calls try until it returns nil, and ends the test if that takes longer than limit on the virtual clock.
func (s *Swarm) Eventually(limit time.Duration, what string, try func() error) {
	s.Helper()
	for began := time.Now(); ; {
		err := try()
		if err == nil {
			return
		}
		waited := time.Since(began)
		if waited >= limit {
			s.Must(fmt.Errorf("%s: not within %v: %w", what, limit, err))
		}
		s.Pass(min(max(50*time.Millisecond, waited/20), limit-waited))
	}
}

// Throughout lets virtual time pass, and ends the test if check fails meanwhile.
func (s *Swarm) Throughout(d time.Duration, what string, check func() error) {
	s.Helper()
	for began := time.Now(); time.Since(began) < d; s.Pass(writeEvery) {
		if err := check(); err != nil {
			s.Must(fmt.Errorf("%s: only for %v: %w", what, time.Since(began), err))
		}
	}
}

// Leading returns the manager that leads and is followed by a majority, or nil.
func (s *Swarm) Leading() *Node {
	leader, _ := s.leading()
	return leader
}

func (s *Swarm) leading() (leader *Node, view state.View) {
	followers := map[string]int{}
	for _, m := range s.Managers {
		if c := m.cluster(); c != nil {
			id, _ := c.Leader()
			followers[id]++
		}
	}
	for _, m := range s.Managers {
		c := m.cluster()
		if c == nil || !c.IsLeader() || c.Store().View().Cluster() == nil {
			continue
		}
		if 2*followers[m.ID] > len(c.Members()) {
			return m, c.Store().View()
		}
	}
	return nil, view
}

var errNoLeader = errors.New("there is no leader")

// Leader waits for a leader, and returns it.
func (s *Swarm) Leader() *Node {
	s.Helper()
	leader, _ := s.awaitLeader()
	return leader
}

// View waits for a leader, and returns its store.
func (s *Swarm) View() state.View {
	s.Helper()
	_, view := s.awaitLeader()
	return view
}

func (s *Swarm) awaitLeader() (leader *Node, view state.View) {
	s.Helper()
	s.Eventually(time.Minute, "an election", func() error {
		leader, view = s.leading()
		if leader == nil {
			return errNoLeader
		}
		return nil
	})
	return leader, view
}

// AllFollow returns an error unless all nodes but the excepted ones are ready, and have a session with the leader.
func (s *Swarm) AllFollow(except ...*Node) error {
	leader, view := s.leading()
	if leader == nil {
		return errNoLeader
	}
	for _, n := range s.Nodes {
		isReady := n.Follows(leader) && view.Node(n.ID).Answers()
		if !isReady && !slices.Contains(except, n) {
			return fmt.Errorf("%s does not follow %s", n, leader)
		}
	}
	return nil
}

func (s *Swarm) noteLeaders(ctx context.Context) {
	var last *Node
	for range ctxtime.Ticks(ctx, 100*time.Millisecond) {
		switch leader := s.Leading(); leader {
		case last:
		case nil:
			s.Notef("%v", errNoLeader)
			last = nil
		default:
			leader.note("leads")
			last = leader
		}
	}
}

// Node returns the node with an ID.
func (s *Swarm) Node(id string) *Node {
	return s.Nodes[slices.IndexFunc(s.Nodes, func(n *Node) bool { return n.ID == id })]
}

// Containers returns all containers that were ever started for a service, the oldest first.
func (s *Swarm) Containers(service string) (all []Container) {
	for _, n := range s.Nodes {
		all = append(all, n.engine.all()...)
	}
	slices.SortStableFunc(all, func(a, b Container) int { return a.Started.Compare(b.Started) })
	return slices.DeleteFunc(all, func(c Container) bool { return c.Task.Task.ServiceName != service })
}

// AwaitRunning waits until a service has a number of running containers, and returns them.
func (s *Swarm) AwaitRunning(service string, want int) (found []Container) {
	s.Helper()
	s.Eventually(time.Minute, fmt.Sprintf("%s has %d containers", service, want), func() error {
		found = slices.DeleteFunc(s.Containers(service), func(c Container) bool { return !c.Running() })
		if len(found) != want {
			return fmt.Errorf("it has %d", len(found))
		}
		return nil
	})
	return found
}

// Partition cuts the paths between some nodes and all others.
func (s *Swarm) Partition(side ...*Node) {
	s.Notef("a partition cuts off %v", side)
	s.network.change(func() {
		for _, a := range s.Nodes {
			for _, b := range s.Nodes {
				if slices.Contains(side, a) != slices.Contains(side, b) {
					s.network.parted[[2]*host{a.host, b.host}] = true
				}
			}
		}
	})
	s.noteReachability()
}

// Heal ends all faults and partitions, and starts all nodes.
func (s *Swarm) Heal() {
	s.Notef("all faults end")
	s.network.change(func() { clear(s.network.parted) })
	s.noteReachability()
	for _, n := range s.Nodes {
		n.Network.Heal()
		n.Engine.Heal()
		n.Disk.Heal()
	}
	for _, n := range s.Nodes {
		n.Start()
	}
}
