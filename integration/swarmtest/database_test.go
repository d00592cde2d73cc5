package swarmtest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const (
	// usualWait is the wait before a failover that the manual suggests.
	usualWait = 30 * time.Second
	// failoverTime also includes noticing that the holder is down, and starting the next task.
	failoverTime = usualWait + 20*time.Second
)

var (
	oneManager    = Size{Managers: 1, Workers: 2}
	threeManagers = Size{Managers: 3}
)

// database is a swarm with the service and volume "db", which has one copy and stays away from m1.
type database struct {
	*Swarm
	holder, keeper *Node // at the start
}

func databaseSpec() swarm.ServiceSpec {
	spec := On("node.hostname!=m1", Database("db", usualWait))
	spec.Labels[state.LabelVolumeCopies] = "1"
	return spec
}

// runDatabase calls scenario when the holder has writes that its keeper lacks.
func runDatabase(t *testing.T, size Size, scenario func(database)) {
	t.Helper()
	Run(t, size, func(s *Swarm) { scenario(startDatabase(s, databaseSpec())) })
}

func startDatabase(s *Swarm, spec swarm.ServiceSpec) database {
	s.Helper()
	s.Create(spec)
	d := database{Swarm: s, holder: s.AwaitCopies("db")}
	d.keeper = s.Node(d.set().Keepers[0])
	s.Pass(2 * time.Second)
	if copied := d.set().Copy(d.keeper.ID).Taken; !d.holder.Written("db").After(copied) {
		s.Fatal("the copy has all writes, so the test could not lose any")
	}
	return d
}

func (d database) set() *state.VolumeSet { return d.VolumeSet("db") }

// servedBy returns a check that clients write to the volume on exactly these nodes.
func (d database) servedBy(nodes ...*Node) func() error {
	return func() error {
		if writers := d.Writers("db"); !slices.Equal(writers, nodes) {
			return fmt.Errorf("the writers are %v, want %v", writers, nodes)
		}
		for _, n := range nodes {
			if time.Since(n.Written("db")) > writeEvery {
				return fmt.Errorf("the volume on %s accepts no writes", n)
			}
		}
		return nil
	}
}

// wantNoLoss waits until a node serves without a failover. The swarm has then checked that it has every write.
func (d database) wantNoLoss(on *Node) {
	d.Helper()
	d.Eventually(time.Minute, on.Name+" serves", d.servedBy(on))
	if n := d.Failovers("db"); n > 0 {
		d.Errorf("the volume has failed over %d times", n)
	}
}

// wantFork waits until the first holder has set its volume aside, and checks the last write in it.
func (d database) wantFork(written time.Time) {
	d.Helper()
	d.AwaitSet("db", time.Minute, "a fork", func(s *state.VolumeSet) bool { return len(s.Forks) == 1 })
	fork := d.set().Forks[0].Volume
	if got := d.holder.Written(fork); !got.Equal(written) {
		d.Errorf("%s has the write of %v, want that of %v", fork, got, written)
	}
	d.AwaitProblem(fork)
}
