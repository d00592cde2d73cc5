package copies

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
	"github.com/meshswarm/meshswarm/raft/state"
)

var duration = flag.Duration("duration", 5*time.Minute, "how long BenchmarkWAL measures traffic and processor time")

// contender is a swarm of BenchmarkWAL, with the built-in engine on all nodes.
type contender struct {
	*swarm
	name     string
	postgres *postgres
	meters   [nodes]lab.ProcessorMeter
	clients  *clients
	// lost has the seconds of commits that each failover has lost.
	lost []float64
}

// BenchmarkWAL compares the default replication of PostgreSQL with a snapshot each minute and no WAL, in two swarms
// side by side. Each has 3,000 small updates a minute on 200 MB of text. After the first copy, it measures what the
// keeper receives and what the nodes of holder and keeper compute, for -duration, and scales both to an hour. A
// duration of less than an hour leaves out the hourly snapshot. Then it kills the holders as often as -benchtime says.
func BenchmarkWAL(b *testing.B) {
	wal, snapshots := newContender(b, "wal"), newContender(b, "snapshots")
	both := []*contender{wal, snapshots}
	failover := fmt.Sprint("failover=", failoverWait)
	wal.label("copies=1", failover)
	snapshots.label("copies=1", failover, "wal=false", "every=1m")
	sets := []state.VolumeSet{wal.awaitCopies(time.Time{}), snapshots.awaitCopies(time.Time{})}

	before := []usage{wal.usage(sets[0]), snapshots.usage(sets[1])}
	wal.must("", ctxtime.Sleep(b.Context(), *duration))
	hours := []usage{wal.usage(sets[0]).hourSince(before[0]), snapshots.usage(sets[1]).hourSince(before[1])}
	for i, c := range both {
		set := c.awaitCopies(time.Time{})
		if set.Epoch != sets[i].Epoch || !slices.Equal(set.Keepers, sets[i].Keepers) {
			b.Fatalf("%s: the holder or keeper has changed meanwhile: %+v", c.name, set)
		}
		b.Logf("%s, per hour: %.0f updates, %.0f MB, %.1f s on the holder and %.1f s on the keeper; at the end the "+
			"snapshot is %v old, and the holder reports %+v", c.name, hours[i].updates, hours[i].bytes/1e6,
			hours[i].holder, hours[i].keeper, time.Since(set.Copy(set.Holder).Taken).Round(time.Second), set.Status)
		c.clients = c.startClients()
	}
	snapshots.serving(snapshots.clients)
	snapshots.awaitCopies(time.Now()) // a loss can be measured only back to the clients' first commit

	for b.Loop() {
		killHolders(b, both)
	}
	for i, c := range both {
		b.Logf("%s: failovers have lost %.1f s", c.name, c.lost)
		b.ReportMetric(hours[i].bytes/1e6, c.name+"-MB/h")
		b.ReportMetric(hours[i].holder+hours[i].keeper, c.name+"-cpu-s/h")
		b.ReportMetric(lab.Median(c.lost), c.name+"-s-lost")
		b.ReportMetric(slices.Max(c.lost), c.name+"-s-lost-max")
	}
	b.ReportMetric(hours[0].bytes/hours[1].bytes, "of-bytes")
	b.ReportMetric((hours[0].holder+hours[0].keeper)/(hours[1].holder+hours[1].keeper), "of-cpu")
}

func newContender(b *testing.B, name string) *contender {
	c := &contender{name: name}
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

// usage is what a contender has done and used up to a time. holder and keeper are the processor seconds of these nodes
// with their helpers, but without the database's task.
type usage struct {
	at                             time.Time
	updates, bytes, holder, keeper float64
}

func (c *contender) usage(set state.VolumeSet) usage {
	updates, err := strconv.ParseFloat(c.postgres.ask("/sql", "SELECT txid_current()"), 64)
	c.must("", err)
	holder, keeper := c.meters[c.numbers[set.Holder]-1], c.meters[c.numbers[set.Keepers[0]]-1]
	return usage{
		at: time.Now(), updates: updates, bytes: c.received(set.Keepers[0]),
		holder: (holder.Total(c.t) - holder.Task(c.t, "/ledger")).Seconds(), keeper: keeper.Total(c.t).Seconds(),
	}
}

// hourSince returns the usage since an earlier one, scaled to an hour.
func (u usage) hourSince(earlier usage) usage {
	hours := u.at.Sub(earlier.at).Hours()
	return usage{
		updates: (u.updates - earlier.updates) / hours, bytes: (u.bytes - earlier.bytes) / hours,
		holder: (u.holder - earlier.holder) / hours, keeper: (u.keeper - earlier.keeper) / hours,
	}
}

// killHolders kills the holders at a random moment of the minute between two snapshots, and notes what is lost. They
// return only when their successors serve, for the next round.
func killHolders(b *testing.B, all []*contender) {
	holders := make([]int, len(all))
	for i, c := range all {
		holders[i] = c.numbers[c.awaitCopies(time.Time{}).Holder]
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
