package replication

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

var (
	rounds = flag.Int("rounds", 3, "rounds of TestFaults/snapshots")
	seed   = flag.Uint64("seed", 1, "seed of the tests; with an even one, TestFaults has two keepers")
)

const (
	copyEvery    = 4 * time.Second
	failoverWait = 5 * time.Second
)

// faults is the state of TestFaults.
type faults struct {
	*swarm
	clients *clients
	random  *rand.Rand
	// counters has the counter of each snapshot that has recovered, by ID.
	counters      map[string]uint64
	caused, forks int
}

// TestFaults causes faults in a swarm that replicates only snapshots, and beside it in swarms that replicate WAL, too.
//
//test:tags postgres
func TestFaults(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Long(t)
	t.Parallel()
	t.Run("snapshots", func(t *testing.T) {
		t.Parallel()
		testSnapshotFaults(t)
	})
	for _, r := range chosenReleases(t) {
		for i := range *walSwarms {
			t.Run(fmt.Sprint("WAL-", r.name, "-", i+1), func(t *testing.T) {
				t.Parallel()
				testWALFaults(t, r, *seed+i)
			})
		}
	}
}

// testSnapshotFaults kills, disconnects and stops holders, keepers and leaders during copies, moves and failovers.
// Every snapshot and fork has to recover, commits are lost only by a failover, and clients never reach two writers.
func testSnapshotFaults(t *testing.T) {
	f := &faults{swarm: newSwarm(t, 1, 20), random: rand.New(rand.NewPCG(*seed, 0)), counters: map[string]uint64{}}
	lab.ExpectProblem(t, health.CodeVolumeFailover)
	lab.ExpectProblem(t, health.CodeVolumeCopy) // its set has other files, and so no WAL
	f.clients = f.startClients()
	f.label(fmt.Sprint("copies=", 2-*seed%2), fmt.Sprint("failover=", failoverWait), "keep=1000", "pause=3s")
	var set state.VolumeSet
	var losses int
	for round := range *rounds {
		f.label(fmt.Sprint("every=", copyEvery))
		[]func(state.VolumeSet){f.duringCopy, f.duringMove, f.duringFailover}[round%3](f.awaitCopies(time.Now()))
		set = f.awaitCopies(time.Now())
		f.label("every=24h") // on a busy machine, checking a snapshot takes longer than making the next
		f.awaitCheck(1 + round%nodes)
		restored := f.checkSnapshots()
		var err error
		if losses, err = f.clients.history().check(restored); err != nil {
			t.Fatal(err)
		}
		if out, _ := f.try(1, "service", "logs", "ledger"); strings.Contains(out, "damaged") {
			t.Fatalf("a task has found damage:\n%s", out)
		}
		f.checkForks(set)
	}
	t.Logf("%d faults, %d holders, %d commits; %d failovers have lost some; %d snapshots and %d forks have recovered",
		f.caused, set.Epoch, len(f.clients.history()), losses, len(f.counters), f.forks)
}

// pass lets a random time pass. No result depends on it: it only chooses the moment of a fault.
func (f *faults) pass(least, most time.Duration) {
	_ = ctxtime.Sleep(f.t.Context(), least+time.Duration(f.random.Int64N(int64(most-least))))
}

// nodeFault is what happens to a node. Its tasks keep running.
type nodeFault int

const (
	killed nodeFault = iota
	cutOff
	stopped
)

// cause causes a random fault on a node.
func (f *faults) cause(during string, i int) (heal func()) {
	return f.inflict(f.randomFault(), during, i)
}

func (f *faults) randomFault() nodeFault {
	return []nodeFault{killed, killed, cutOff, cutOff, stopped}[f.random.IntN(5)]
}

func (f *faults) inflict(fault nodeFault, during string, i int) (heal func()) {
	f.caused++
	note := func(what string) {
		f.t.Logf("%s %s: node%d is %s", time.Now().Format(time.StampMilli), during, i, what)
	}
	switch fault {
	case killed:
		note("killed")
		f.Kill(i)
		return func() { f.Start(i) }
	case cutOff:
		note("cut off")
		f.PlugCable(i, false)
		return func() { f.PlugCable(i, true) }
	}
	note("stopped")
	f.Signal(i, syscall.SIGSTOP)
	return func() { f.Signal(i, syscall.SIGCONT) }
}

// victim returns the leader, or one of the nodes.
func (f *faults) victim(of ...int) int {
	if i := f.random.IntN(len(of) + 1); i < len(of) {
		return of[i]
	}
	var leader int
	lab.Eventually(f.t, patience, "there is a leader", func() error {
		out, err := f.try(1, "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
		if found := regexp.MustCompile(`node(\d) Leader`).FindStringSubmatch(out); found != nil {
			leader = int(found[1][0] - '0')
			return nil
		}
		return fmt.Errorf("%s: %w", out, lab.ErrOr(err))
	})
	return leader
}

// duringCopy aims at the second in which a snapshot is taken and sent.
func (f *faults) duringCopy(set state.VolumeSet) {
	victim := f.victim(f.numbers[set.Holder], f.numbers[set.Keepers[0]])
	next := copyEvery - time.Since(set.Copy(set.Holder).Taken)%copyEvery
	f.pass(max(0, next-time.Second/2), next+time.Second/2)
	heal := f.cause("copy", victim)
	f.pass(0, failoverWait+time.Second)
	heal()
}

// duringMove breaks a move off, and then repeats it.
func (f *faults) duringMove(set state.VolumeSet) {
	holder := f.numbers[set.Holder]
	to := 1 + (holder+f.random.IntN(nodes-1))%nodes
	victim := f.victim(holder, to)
	move := []string{"volume", "move", f.data, "--to", fmt.Sprint("node", to)}
	if out, err := f.try(to, append(move, "--detach")...); err != nil {
		f.t.Logf("the move has not begun: %s", out) // on a busy machine, a node may just count as down
	}
	f.pass(0, 2500*time.Millisecond)
	heal := f.cause("move", victim)
	f.pass(0, failoverWait+time.Second)
	heal()
	lab.Eventually(f.t, patience, "the volume moves", func() error {
		if set, err := f.set(to); err == nil && f.numbers[set.Holder] == to {
			return nil
		}
		out, err := f.try(to, move...)
		return fmt.Errorf("%s: %w", out, lab.ErrOr(err))
	})
}

// duringFailover keeps the holder away until another node serves. Meanwhile that node or the leader may fail, too.
func (f *faults) duringFailover(set state.VolumeSet) {
	holder := f.numbers[set.Holder]
	victim, lost := f.victim(f.numbers[set.Keepers[0]], holder), time.Now()
	defer f.cause("failover", holder)()
	var restarted bool
	if victim != holder {
		f.pass(failoverWait/2, failoverWait+2*time.Second)
		fault := f.randomFault()
		heal := f.inflict(fault, "failover, too", victim)
		f.pass(0, 2*time.Second)
		heal()
		restarted = fault == killed
	}
	lab.Eventually(f.t, patience, "another node serves", func() error {
		_, err := f.clients.history().elsewhere(fmt.Sprint("node", holder), lost)
		if err != nil && restarted {
			f.endWait(victim, set.Epoch)
		}
		return err
	})
}

// endWait decides like a user, through node i, if the swarm waits for the holder of an epoch. It does that if the only
// keeper has restarted, too.
func (f *faults) endWait(i int, epoch uint64) {
	if set, err := f.set(i); err == nil && set.Epoch == epoch && set.Change == nil && set.Problem != "" {
		out, _ := f.try(i, "volume", "restore", "--quiet", f.data) // the caller repeats it
		f.t.Logf("the volume %s; restore: %s", set.Problem, out)
	}
}

// checkSnapshots recovers each new snapshot, and returns the counters of those that failovers have used.
func (f *faults) checkSnapshots() (restored []uint64) {
	var list api.SnapshotList
	lab.Eventually(f.t, patience, "all nodes list their snapshots", func() (err error) {
		list, err = api.New(f.Nodes[0].API).Snapshots(f.t.Context(), f.data)
		if err == nil && len(list.Warnings) > 0 {
			err = fmt.Errorf("%q", list.Warnings)
		}
		return err
	})
	history := f.clients.history()
	for _, snap := range list.Snapshots {
		if _, checked := f.counters[snap.ID]; !checked {
			dir := f.t.TempDir()
			if err := f.unpackSnapshot(dir, snap); err != nil {
				f.t.Fatalf("snapshot %s: %v", snap.ID, err)
			}
			f.counters[snap.ID] = f.recover(fmt.Sprintf("snapshot %+v", snap), dir)
			f.checkAge(history, snap)
		}
		if snap.Spared {
			restored = append(restored, f.counters[snap.ID])
		}
	}
	return restored
}

// checkAge fails the test if a snapshot lacks a commit of the second before the time that it states.
func (f *faults) checkAge(h history, snap api.Snapshot) {
	for _, c := range h {
		if ago := snap.Time.Sub(c.answered); c.Node == snap.Node && ago > 0 && ago < time.Second &&
			c.Counter > f.counters[snap.ID] {
			f.t.Fatalf("snapshot %+v has the counter %d, and lacks %+v", snap, f.counters[snap.ID], c)
		}
	}
}

// checkForks recovers the forks, which have all that their nodes have acknowledged, and removes them.
func (f *faults) checkForks(set state.VolumeSet) {
	for _, fork := range set.Forks {
		suffix, isData := strings.CutPrefix(fork.Volume, f.data)
		if !isData {
			continue
		}
		node, dir := fmt.Sprint("node", f.numbers[fork.Node]), f.t.TempDir()
		for to, volume := range map[string]string{"data": f.data + suffix, "files": f.files + suffix} {
			err := unpack(filepath.Join(dir, to), func(w io.Writer) error {
				export := exec.Command(f.Binary, "-H", f.Nodes[0].Host, "volume", "export", "--quiet",
					"--node", node, volume)
				export.Stdout, export.Stderr = w, f.t.Output()
				return export.Run()
			})
			if err != nil {
				f.t.Fatalf("export %s: %v", volume, err)
			}
			f.On(1, "volume", "rm", "--force", "--node", node, volume)
		}
		got, want := f.recover("fork "+fork.Volume, dir), f.clients.history().highest(node, fork.Time)
		f.forks++
		if got < want {
			f.t.Fatalf("the fork %+v has the counter %d, but its node has acknowledged %d", fork, got, want)
		}
	}
	lab.Eventually(f.t, patience, "the swarm forgets the forks that were removed", func() error {
		now, err := f.set(1)
		for _, fork := range now.Forks {
			if len(set.Forks) > 0 && !fork.Time.After(set.Forks[len(set.Forks)-1].Time) {
				return fmt.Errorf("%+v", fork)
			}
		}
		return err
	})
}
