package swarmtest

import (
	"fmt"
	"strings"
	"testing"
	"time"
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
