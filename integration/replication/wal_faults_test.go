package replication

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

var (
	walFaultCount = flag.Int("faults", 0, "faults in each swarm of TestFaults/WAL; 0 is one of each kind")
	walSwarms     = flag.Uint64("swarms", 1, "swarms of TestFaults/WAL for each PostgreSQL, with consecutive seeds")
)

// readTime is how much older than its stated time a copy may be. WAL gets its time when it has been read.
const readTime = 3 * time.Second

// work is what the database does during a fault. Each line can be repeated, and can be broken off.
var work = []string{
	// Checkpoints recycle the segments that were written a moment ago.
	strings.Repeat("UPDATE pgbench_branches SET filler = now(); SELECT pg_switch_wal(); CHECKPOINT;", 3),
	// A burst that fits into max_wal_size, and one that is several times as large.
	"UPDATE pgbench_accounts SET filler = now() WHERE aid <= 5000; VACUUM pgbench_accounts;",
	"UPDATE pgbench_accounts SET filler = now() WHERE aid % 3 = 0; VACUUM pgbench_accounts; CHECKPOINT;",
	// Files appear and disappear.
	`DROP TABLE IF EXISTS scratch; CREATE TABLE scratch AS SELECT n, md5(n::text) FROM generate_series(1, 5000) AS n;
		CREATE INDEX ON scratch (md5); VACUUM FULL pgbench_tellers; REINDEX TABLE ledger;`,
	"CHECKPOINT;",
}

// walFaults is the state of TestFaults/WAL.
type walFaults struct {
	*faults
	postgres *postgres
	// current is the set before the next fault, and mark the last row that a failover must not lose.
	current state.VolumeSet
	mark    mark
	// before is the ledger at a time after the last start of PostgreSQL.
	before rows
	// restored has the counter that each failover has kept.
	restored []uint64
	// replays counts the recoveries that had a row which their snapshot lacks.
	replays  int
	mostLost time.Duration
}

type walFault struct {
	name  string
	cause func(*walFaults)
}

var walFaultKinds = []walFault{
	{"a crash of PostgreSQL", func(f *walFaults) { f.restartPostgres("immediate") }},
	{"a failover from a fenced holder", func(f *walFaults) { f.failOver(cutOff) }},
	{"a failover from a killed holder", func(f *walFaults) { f.failOver(killed) }},
	{"a restart of PostgreSQL", func(f *walFaults) { f.restartPostgres("fast") }},
	{"a killed backend", func(f *walFaults) { f.restartPostgres("backend") }},
	{"a killed task", func(f *walFaults) { f.restartPostgres("task") }},
	{"a slow keeper", (*walFaults).slowKeeper},
	{"a restarted keeper", (*walFaults).restartKeeper},
	{"a short fault of a keeper or the leader", func(f *walFaults) { f.interrupt(f.victim(f.keeper())) }},
	{"a short fault of the holder", func(f *walFaults) { f.interrupt(f.holder()) }},
	{"a failover just after a restart", (*walFaults).failOverAfterRestart},
	{"a failover with a keeper that lags", (*walFaults).failOverWhileLagging},
}

// testWALFaults causes faults while PostgreSQL's WAL is replicated with the default settings. After each, the running
// database has to be whole, and so does either the result of a failover or a keeper's copy. Those must have a prefix of
// the ledger that includes a row which only the WAL has.
func testWALFaults(t *testing.T, r release, seed uint64) {
	f := &walFaults{faults: &faults{swarm: prepareSwarm(t), random: rand.New(rand.NewPCG(seed, 66))}}
	lab.ExpectProblem(t, health.CodeVolumeFailover)
	f.postgres = f.startPostgres(r, "accounts")
	f.clients = f.startClientsEvery(400 * time.Millisecond)
	f.label(fmt.Sprint("copies=", 2-seed%2), fmt.Sprint("failover=", failoverWait))
	f.awaitKeepers()
	all := f.choose()
	for i, fault := range all {
		f.note("%d: %s; node%d holds, and has paused for %v", i+1, fault.name, f.holder(),
			f.current.Status.Pause.Round(time.Millisecond))
		was, began := f.current, time.Now()
		f.before = f.postgres.rows()
		fault.cause(f)
		now := f.awaitCopies(time.Time{})
		f.postgres.check()
		if now.Epoch != was.Epoch { // on a busy machine, other faults can have this result, too
			f.checkFailover(was, now, began)
		}
		f.removeForks(now)
		f.awaitKeepers()
		if now.Epoch == was.Epoch {
			f.checkKeeper()
		}
		if _, err := f.clients.history().check(f.restored); err != nil {
			t.Fatal(err)
		}
	}
	if f.replays == 0 {
		t.Error("no recovery has needed WAL")
	}
	t.Logf("%d faults, %d commits; %d failovers have lost at most %v; %d recoveries have provably replayed WAL",
		len(all), len(f.clients.history()), len(f.restored), f.mostLost.Round(time.Millisecond), f.replays)
}

// choose returns the faults, among which all kinds are about equally frequent.
func (f *walFaults) choose() (all []walFault) {
	count := *walFaultCount
	if count == 0 {
		count = len(walFaultKinds)
	}
	for i := range count {
		all = append(all, walFaultKinds[i%len(walFaultKinds)])
	}
	f.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (f *walFaults) note(format string, args ...any) {
	f.t.Helper()
	f.t.Logf(time.Now().Format(time.StampMilli)+" "+format, args...)
}

func (f *walFaults) holder() int { return f.numbers[f.current.Holder] }

func (f *walFaults) keeper() int { return f.numbers[f.current.Keepers[0]] }

// awaitKeepers waits until all keepers have new WAL, and chooses the first of them at random.
func (f *walFaults) awaitKeepers() {
	f.current = f.awaitCopies(time.Time{})
	keepers := f.current.Keepers
	f.random.Shuffle(len(keepers), func(i, j int) { keepers[i], keepers[j] = keepers[j], keepers[i] })
	f.mark = f.postgres.awaitWAL(keepers...)
}

// startWork starts random work, and lets some of it happen.
func (f *walFaults) startWork() {
	f.postgres.ask("/start", work[f.random.IntN(len(work))])
	f.pass(0, time.Second)
}

func (f *walFaults) restartPostgres(how string) {
	f.startWork()
	writer := f.before[len(f.before)-1].Writer
	lab.Eventually(f.t, patience, "PostgreSQL starts again", func() error {
		f.before = f.postgres.rows()
		if f.before[len(f.before)-1].Writer != writer {
			return nil
		}
		_, err := f.postgres.post("/restart", how) // a task that ends does not answer
		return lab.ErrOr(err)
	})
}

func (f *walFaults) slowKeeper() {
	defer f.Throttle(f.keeper(), "1mbit")()
	for range 2 {
		f.startWork()
		f.pass(0, 2*time.Second)
	}
}

func (f *walFaults) restartKeeper() {
	f.startWork()
	f.Kill(f.keeper())
	f.pass(0, 2*time.Second)
	f.Start(f.keeper())
}

// interrupt causes a fault that ends before a failover would begin.
func (f *walFaults) interrupt(node int) {
	f.startWork()
	heal := f.cause("WAL", node)
	f.pass(0, failoverWait/2)
	heal()
}

func (f *walFaults) failOver(fault nodeFault) {
	f.startWork()
	f.awaitSuccessor(f.inflict(fault, "failover", f.holder()))
}

// failOverAfterRestart aims at the time in which the new start's snapshot is taken and sent.
func (f *walFaults) failOverAfterRestart() {
	f.restartPostgres([]string{"fast", "immediate", "backend"}[f.random.IntN(3)])
	f.pass(0, 2*time.Second)
	f.awaitSuccessor(f.cause("failover", f.holder()))
}

// failOverWhileLagging loses the holder with WAL on its way. If there is a second keeper, its WAL has to be used.
func (f *walFaults) failOverWhileLagging() {
	end := f.Throttle(f.keeper(), "1mbit")
	f.startWork()
	f.pass(0, 2*time.Second)
	if others := f.current.Keepers[1:]; len(others) > 0 {
		f.mark = f.postgres.awaitWAL(others...)
	}
	heal := f.cause("failover", f.holder())
	end()
	f.awaitSuccessor(heal)
}

// awaitSuccessor heals the holder when another node serves. Its PostgreSQL goes on writing WAL for some of that time,
// which must not reach any copy when the node returns.
func (f *walFaults) awaitSuccessor(heal func()) {
	defer heal()
	lost := time.Now()
	lab.Eventually(f.t, patience, "another node serves", func() error {
		_, err := f.clients.history().elsewhere(fmt.Sprint("node", f.holder()), lost)
		return err
	})
}

func (f *walFaults) checkFailover(was, now state.VolumeSet, began time.Time) {
	holder := fmt.Sprint("node", f.numbers[was.Holder])
	var first commit
	lab.Eventually(f.t, patience, "the new holder serves", func() (err error) {
		first, err = f.clients.history().elsewhere(holder, began)
		return err
	})
	kept, err := f.postgres.rows().prefixOf(f.before)
	history := f.clients.history()
	switch claimed := history.highest(holder, now.Last.Taken.Add(-readTime)); {
	case err != nil:
		f.t.Fatal(err)
	case kept < f.mark.row:
		f.t.Fatalf("the failover %+v has kept %d rows, but a keeper had %+v", now.Last, kept, f.mark)
	case first.Found < claimed:
		f.t.Fatalf("the failover %+v has kept %d rows, of %d before its time", now.Last, kept, claimed)
	}
	if now.Last.Snapshot == f.mark.snapshot {
		f.replays++
	}
	lost := history.lostBefore(first, holder)
	f.note("%s continues with row %d, and lacks %v", first.Node, first.Found, lost.Round(time.Millisecond))
	f.restored, f.mostLost = append(f.restored, first.Found), max(f.mostLost, lost)
}

// checkKeeper recovers what a failover to a keeper would start with.
func (f *walFaults) checkKeeper() {
	keeper := f.current.Keepers[0]
	recovered := f.postgres.recover(f.postgres.newestOf(keeper)...)
	kept, err := recovered.prefixOf(f.postgres.rows())
	if err != nil || kept != recovered.last() || kept < f.mark.row {
		f.t.Fatalf("node%d has the ledger %v, of which %d rows are the holder's; it had %+v: %v", f.keeper(),
			recovered, kept, f.mark, lab.ErrOr(err))
	}
	if snapshot, _ := f.postgres.followed([]string{keeper}); snapshot == f.mark.snapshot {
		f.replays++
	}
}

// removeForks only saves space: the test without WAL recovers forks.
func (f *walFaults) removeForks(set state.VolumeSet) {
	for _, fork := range set.Forks {
		// The set may still list one that is gone.
		_, _ = f.try(1, "volume", "rm", "--force", "--node", fmt.Sprint("node", f.numbers[fork.Node]), fork.Volume)
	}
}
