package replication

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

var duration = flag.Duration("duration", 15*time.Minute, "how long BenchmarkWAL measures traffic and processor time")

// contender is a swarm of BenchmarkWAL, with the built-in engine on all nodes.
type contender struct {
	*swarm
	name     string
	postgres *postgres
	meters   [nodes]lab.ProcessorMeter
	clients  *clients
	// measured is the set at the beginning. snapshots has the IDs of those that its keeper has got since.
	measured  state.VolumeSet
	snapshots map[string]bool
	hour      usage
	// lost has the seconds of commits that each failover has lost.
	lost []float64
}

// BenchmarkWAL compares the default replication of PostgreSQL with a snapshot each minute and no WAL, in two swarms
// side by side. Each has 3,000 small updates a minute on 200 MB of text. After the first copy, it measures what the
// keeper receives and what the nodes of holder and keeper compute, for -duration, and scales both to an hour. Then it
// kills the holders as often as -benchtime says.
//
// A short run understates both sides: it lacks the hourly snapshot, and PostgreSQL writes few pages at first.
func BenchmarkWAL(b *testing.B) {
	wal, snapshots := newContender(b, "wal"), newContender(b, "snapshots")
	both := []*contender{wal, snapshots}
	wal.label("copies=1", "failover=5m")
	snapshots.label("copies=1", "failover=5m", "wal=false", "every=1m", "pause=30s") // no snapshot is given up
	measureHour(b, both)
	got, want := len(snapshots.snapshots), int(duration.Minutes()*0.9)-1
	if got < want {
		b.Errorf("the comparison is unfair: the keeper has got %d snapshots in %v", got, *duration)
	}

	for _, c := range both {
		c.label(fmt.Sprint("failover=", failoverWait))
		c.clients = c.startClients()
	}
	snapshots.serving(snapshots.clients)
	snapshots.awaitCopies(time.Now()) // a loss can be measured only back to the clients' first commit
	for b.Loop() {
		killHolders(b, both)
	}
	for _, c := range both {
		b.Logf("%s: failovers have lost %.1f s", c.name, c.lost)
		b.ReportMetric(c.hour.bytes/1e6, c.name+"-MB/h")
		b.ReportMetric(c.hour.holder+c.hour.keeper, c.name+"-cpu-s/h")
		b.ReportMetric(lab.Median(c.lost), c.name+"-s-lost")
		b.ReportMetric(slices.Max(c.lost), c.name+"-s-lost-max")
	}
	b.ReportMetric(wal.hour.bytes/snapshots.hour.bytes, "of-bytes")
	b.ReportMetric((wal.hour.holder+wal.hour.keeper)/(snapshots.hour.holder+snapshots.hour.keeper), "of-cpu")
}

func measureHour(b *testing.B, all []*contender) {
	for _, c := range all {
		c.awaitCopies(time.Time{})
	}
	before := make([]usage, len(all))
	for i, c := range all {
		c.measured = c.awaitCopies(time.Time{})
		before[i] = c.usage()
	}
	for end := time.Now().Add(*duration); time.Now().Before(end); {
		all[0].must("", ctxtime.Sleep(b.Context(), min(time.Until(end), 20*time.Second)))
		for _, c := range all {
			c.noteSnapshot()
		}
	}
	for i, c := range all {
		h := c.usage().hourSince(before[i])
		b.Logf("%s: %d further snapshots; per hour %.0f updates, %.0f MB, and %.0f s on the holder, %.0f s on the "+
			"keeper, %.0f s on the third manager", c.name, len(c.snapshots), h.updates, h.bytes/1e6, h.holder,
			h.keeper, h.third)
		c.hour = h
	}
}

// noteSnapshot notes the keeper's newest snapshot. It asks the node that is not measured.
func (c *contender) noteSnapshot() {
	set, err := c.set(c.third())
	if err != nil {
		return // the next call sees it
	}
	if set.Epoch != c.measured.Epoch || !slices.Equal(set.Keepers, c.measured.Keepers) {
		c.t.Fatalf("%s: the holder or keeper has changed: %+v", c.name, set)
	}
	if id := set.Copy(set.Keepers[0]).Snapshot; id != c.measured.Copy(set.Keepers[0]).Snapshot {
		c.snapshots[id] = true
	}
}

// third returns the number of the node that is neither holder nor keeper.
func (c *contender) third() int {
	return 1 + 2 + 3 - c.numbers[c.measured.Holder] - c.numbers[c.measured.Keepers[0]]
}

func newContender(b *testing.B, name string) *contender {
	c := &contender{name: name, snapshots: map[string]bool{}}
	for i := range c.meters {
		c.meters[i] = lab.NewProcessorMeter(b)
	}
	c.swarm = prepareSwarm(b)
	for i, n := range c.Nodes {
		n.Builtin, n.Wrapper = true, c.meters[i].Wrapper()
	}
	c.postgres = c.startPostgres(chosenReleases(b)[0], "text")
	return c
}

// usage is what a contender has done and used up to a time.
type usage struct {
	at             time.Time
	updates, bytes float64
	// These are the processor seconds of the nodes with their helpers, but without the database's task. The third shows
	// what an idle manager uses.
	holder, keeper, third float64
}

func (c *contender) usage() usage {
	set := c.measured
	updates, err := strconv.ParseFloat(c.postgres.ask("/sql", "SELECT txid_current()"), 64)
	c.must("", err)
	holder, keeper := c.meters[c.numbers[set.Holder]-1], c.meters[c.numbers[set.Keepers[0]]-1]
	return usage{
		at: time.Now(), updates: updates, bytes: c.received(set.Keepers[0]),
		holder: (holder.Total(c.t) - holder.Task(c.t, "/ledger")).Seconds(), keeper: keeper.Total(c.t).Seconds(),
		third: c.meters[c.third()-1].Total(c.t).Seconds(),
	}
}

// hourSince returns the usage since an earlier one, scaled to an hour.
func (u usage) hourSince(earlier usage) usage {
	hours := u.at.Sub(earlier.at).Hours()
	return usage{
		updates: (u.updates - earlier.updates) / hours, bytes: (u.bytes - earlier.bytes) / hours,
		holder: (u.holder - earlier.holder) / hours, keeper: (u.keeper - earlier.keeper) / hours,
		third: (u.third - earlier.third) / hours,
	}
}

// killHolders kills the holders at a random moment of the minute between two snapshots, and notes what is lost. They
// return only when their successors serve, for the next round.
func killHolders(b *testing.B, all []*contender) {
	holders := make([]int, len(all))
	for i, c := range all {
		began := time.Now()
		lab.Eventually(b, 2*patience, "the holder obeys the short wait, and sends any WAL", func() error {
			set := c.awaitCopies(time.Time{})
			holders[i] = c.numbers[set.Holder]
			if set.Obeyed.Wait != failoverWait {
				return fmt.Errorf("%+v", set.Obeyed)
			}
			if set.Policy.WAL == state.WALOff {
				return nil
			}
			_, err := c.postgres.followed(set.Keepers)
			return err
		})
		b.Logf("%s: protected after a wait of %v", c.name, time.Since(began).Round(time.Second))
		c.serving(c.clients)
	}
	all[0].must("", ctxtime.Sleep(b.Context(), rand.N(time.Minute)))
	for i, c := range all {
		c.Kill(holders[i])
	}
	lost := time.Now()
	for i, c := range all {
		holder := fmt.Sprint("node", holders[i])
		var first commit
		lab.Eventually(b, patience, "another node serves", func() (err error) {
			first, err = c.clients.history().elsewhere(holder, lost)
			return err
		})
		c.Start(holders[i])
		c.postgres.check()
		c.lost = append(c.lost, c.clients.history().lostBefore(first, holder).Seconds())
	}
}
