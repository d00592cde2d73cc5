package engine

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// leastMemory returns the amount of available memory below which the kernel may soon start to kill processes.
func leastMemory(total int64) int64 { return min(512<<20, max(64<<20, total/50)) }

// memoryGuard ends containers when the machine has hardly any memory left. The kernel would act only after the machine
// has thrashed, and knows nothing of reservations.
type memoryGuard struct {
	table *containerTable
	log   *slog.Logger
}

func (g *memoryGuard) run(ctx context.Context) error {
	for wait := time.Second; ctxtime.Sleep(ctx, wait) == nil; {
		wait = ctxtime.UntilAligned(time.Second)
		if !g.table.anyRuns() {
			continue
		}
		total, available := memory()
		least := leastMemory(total)
		if available < least {
			g.free(ctx, total, available)
		}
		wait = min(wait, shim.UntilGrown(available-least))
	}
	return nil
}

// anyRuns reports whether a container runs. It does not look at stopped ones again until something has changed.
func (t *containerTable) anyRuns() bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.noneRuns {
		return false
	}
	for _, c := range t.all {
		if c.Running {
			return true
		}
	}
	t.noneRuns = true
	return false
}

// free kills as many containers as it takes to raise the available memory to leastMemory.
func (g *memoryGuard) free(ctx context.Context, total, available int64) {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()

	var ending sync.WaitGroup
	for _, v := range chooseVictims(g.candidates(), total, leastMemory(total)-available) {
		ending.Go(func() { g.end(ctx, v, available) })
	}
	ending.Wait()
}

// candidate is a container that the guard may kill.
type candidate struct {
	*ctr
	score int
	// used is how many bytes killing it would free, including its shim and runtime.
	used int64
}

// excess returns how much more memory the container uses than it reserves.
func (c candidate) excess() int64 { return max(0, c.used-c.HostConfig.MemoryReservation) }

// candidates returns the running containers whose memory counts towards the machine's.
func (g *memoryGuard) candidates() (all []candidate) {
	node := oomscore.Own()
	machine := usage.OwnMemory(machineRoot)
	for _, c := range g.table.running() {
		u := shim.Usage{Pid: c.pid}
		used, err := u.Read(0)
		if err == nil && machine.Counts(machineRoot, c.pid) {
			all = append(all, candidate{ctr: c.ctr, score: c.oomScore(node), used: used + u.Overhead()})
		}
	}
	return all
}

// chooseVictims returns the containers to kill for the missing bytes. It ranks them as the kernel would, but counts
// only the memory above their reservations. If all of that is too little, other programs have the memory, and it
// returns none.
func chooseVictims(all []candidate, total, missing int64) (victims []candidate) {
	var excess int64
	for _, c := range all {
		excess += c.excess()
	}
	if excess < missing {
		return nil
	}

	badness := func(c candidate) int64 { return oomscore.Badness(c.score, c.excess(), total) }
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(badness(b), badness(a)) })
	for _, c := range all {
		if missing <= 0 {
			break
		}
		victims = append(victims, c)
		missing -= c.used
	}
	return victims
}

// end kills a container, and waits for its end.
func (g *memoryGuard) end(ctx context.Context, c candidate, available int64) {
	g.log.Warn("end a container, because the machine has hardly any memory left", "container", c.Name,
		"available", available, "used", c.used, "score", c.score)

	reason := fmt.Sprintf("out of memory: the machine had only %s left, and this container was next in line, with %s "+
		"in use and an OOM score of %d", units.BytesSize(float64(available)), units.BytesSize(float64(c.used)), c.score)
	if err := c.shim().EndForMemory(ctx, reason); err != nil {
		g.log.Warn("end a container for its memory", "container", c.Name, "err", err)
		return
	}
	_ = g.table.awaitEnd(ctx, c.ctr)
}

// Memory returns the bytes that a container uses, in gVisor or not, given its first process; 0 if that is not known.
func Memory(pid int) uint64 {
	u := shim.Usage{Pid: pid}
	used, _ := u.Read(0)
	return uint64(used)
}

// Footprint is like Memory, and includes the container's shim and gVisor.
func Footprint(pid int) uint64 {
	u := shim.Usage{Pid: pid}
	used, err := u.Read(0)
	if err != nil {
		return 0
	}
	return uint64(used + u.Overhead())
}

// running is a container that runs, and the ID of its first process.
type running struct {
	*ctr
	pid int
}

// running returns the containers that run in the runtime.
func (t *containerTable) running() (out []running) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.all {
		if c.Running && !c.Direct && c.Pid != 0 {
			out = append(out, running{c, c.Pid})
		}
	}
	return out
}

// memory returns the machine's memory, or the share of the node's control group, and how much of it programs can still
// get, swap space included, in bytes.
func memory() (total, available int64) {
	m := usage.OwnMemory(machineRoot)
	return int64(m.Total), int64(m.Available + m.Swap)
}
