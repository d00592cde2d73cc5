package swarmtest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// outageWait is how long a keeper that has crashed, too, waits for the holder.
const outageWait = 15 * time.Minute

// TestAllMachinesStop stops three machines in the orders that could lose writes. The holder is the last to return.
func TestAllMachinesStop(t *testing.T) {
	for _, c := range []struct {
		name string
		size Size
		run  func(database)
	}{
		{"the power fails", threeManagers, database.losePower},
		{"the holder stays away", oneManager, database.loseHolderInOutage},
		{"the holder stops last", threeManagers, database.stopHolderLast},
		{"the final snapshot arrives without a leader", oneManager, database.stopWithoutLeader},
	} {
		t.Run(c.name, func(t *testing.T) { runDatabase(t, c.size, c.run) })
	}
}

func (d database) powerAllOff() {
	for _, n := range d.Nodes {
		n.PowerOff()
	}
}

func (d database) startAllButHolder() {
	d.Managers[0].Start()
	d.keeper.Start()
}

// wantWait checks that no failover happens for a while, and that `status` says why.
func (d database) wantWait(wait time.Duration, reason string) {
	d.Helper()
	d.Throughout(wait, "the volume waits for its holder", d.servedBy())
	next := fmt.Sprintf("on %s: meshswarm up", d.holder)
	if p := d.AwaitProblem(reason); !strings.Contains(p.Command, next) {
		d.Errorf("the next step is %q, want %q", p.Command, next)
	}
}

func (d database) losePower() {
	d.powerAllOff()
	d.startAllButHolder()
	d.wantWait(2*failoverTime, "it has crashed, too")
	d.holder.Start()
	d.wantNoLoss(d.holder)
}

func (d database) loseHolderInOutage() {
	d.powerAllOff()
	written := d.holder.Written("db")
	d.Pass(time.Minute) // the wait begins only when the keeper returns
	d.startAllButHolder()
	d.wantWait(outageWait-time.Second, "it has crashed, too")
	d.Eventually(failoverTime, "the failover", d.servedBy(d.keeper))
	d.holder.Start()
	d.wantFork(written)
}

func (d database) stopHolderLast() {
	d.Must(d.Managers[0].Shutdown())
	d.Must(d.keeper.Shutdown())
	if warning := d.holder.Shutdown(); !errors.Is(warning, control.ErrUnsent) {
		d.Errorf("the holder does not warn of its unsent writes: %v", warning)
	}
	d.startAllButHolder()
	d.wantWait(2*failoverTime, "it was stopped, too")
	d.holder.Start()
	d.wantNoLoss(d.holder)
}

func (d database) stopWithoutLeader() {
	d.Managers[0].PowerOff()
	d.Must(d.holder.Shutdown())
	d.Must(d.keeper.Shutdown())
	d.startAllButHolder()
	d.wantFailoverWithAllWrites()
}

// wantFailoverWithAllWrites expects the keeper to continue from the stopped holder's final snapshot, without a fork.
func (d database) wantFailoverWithAllWrites() {
	d.Helper()
	resume, err := d.keeper.disk.Pause(d.Context(), []string{"db"}) // clients would overwrite what arrives
	d.Must(err)
	d.AwaitSet("db", failoverTime, "a failover from the final snapshot", func(s *state.VolumeSet) bool {
		return s.Holder == d.keeper.ID && !s.Arriving && s.Last.Final
	})
	if got, want := d.keeper.Written("db"), d.holder.Written("db"); !got.Equal(want) {
		d.Errorf("the volume has the write of %v, want that of %v", got, want)
	}
	resume()
	d.Eventually(time.Minute, "the keeper serves", d.servedBy(d.keeper))
	d.holder.Start()
	d.AwaitSet("db", time.Minute, "no fork", func(s *state.VolumeSet) bool { return len(s.Former)+len(s.Forks) == 0 })
}

func TestHolderStopsInOrder(t *testing.T) {
	runDatabase(t, oneManager, func(d database) {
		d.holder.Disk.Slow(time.Second) // the node has to wait for its final snapshot
		d.Must(d.holder.Shutdown())
		d.wantFailoverWithAllWrites()
	})
}

// The keeper is away, too, so nobody could renew the holder's lease. The manager releases it before it stops.
func TestOnlyManagerStopsInOrder(t *testing.T) {
	runDatabase(t, oneManager, func(d database) {
		d.keeper.PowerOff()
		d.Must(d.Managers[0].Shutdown())
		d.Throughout(2*usualWait, "the holder serves", d.servedBy(d.holder))
		d.Heal()
		d.AwaitSet("db", time.Minute, "a lease again", func(s *state.VolumeSet) bool { return s.Obeyed.Wait > 0 })
		d.wantNoLoss(d.holder)
	})
}
