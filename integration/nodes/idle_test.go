package nodes

import (
	"cmp"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
)

var (
	idleWindow = flag.Duration("window", 0, "how long BenchmarkIdle measures; jobs and snapshots need whole minutes")
	idleAlone  = flag.Bool("alone", false, "BenchmarkIdle measures only this tree, and so checks no limit")
)

// The highest accepted ratios to the last release. Figures that depend on timing vary more from run to run.
const (
	memoryLimit = 1.1
	workLimit   = 1.25
	// In an empty swarm, a few events make up much of a figure.
	emptyLimit = 1.5
)

// idleMethod is the text above the table of BenchmarkIdle.
const idleMethod = `
Each swarm has three managers with the native runtime, under an unprivileged account without a range of user IDs. Each
node has its own network namespace, ext4 disk and copy of the binary. A swarm of the last release runs beside it.

The swarms with 10 and 100 services have 3 and 30 stacks of busybox, so 4 and 40 tasks run on each node. A stack has a
site with two replicas and a health check every 10 s, a service with a check every 30 s and a memory limit, and a
service with a volume. Every third stack has a job that runs each minute, and every third replicates its volume.

After 70 s of rest, the empty swarm is measured for one minute, and the others for five. The table shows the mean of the
nodes, and the highest value in parentheses. The ratio compares the means or the highest values, whichever is worse.

- **Memory** is the PSS of all processes in the node's control group, except those that run busybox.
- **Processor time** covers the whole control group, including the tasks and all processes that have exited.
- **Disk writes** and **bytes sent** are counted by the devices, so they include the journal and packet headers.
- **Wake-ups** are the voluntary context switches of the threads that are alive at the end.

The rows about one task come from ten tasks on a single node. Their memory is the anonymous and shared memory of all
processes that the tasks have added, except busybox. The cost of a health check is the processor time that a check every
second adds, including its command, which is a shell that writes one byte. Docker runs as root. Its memory includes the
sandbox and containerd's shims, and its processor time also includes dockerd and containerd.

` + "`make bench-idle`" + ` writes this section, and fails if a ratio exceeds its limit, or if a task needs more memory
than on Docker.

`

// The figures of a node.
const (
	memory    = "memory, MiB"
	private   = "of that, not backed by files, MiB"
	processor = "processor time, % of a core"
	writes    = "disk writes, MB an hour"
	flushes   = "disk flushes a minute"
	wakeUps   = "wake-ups a second"
	sent      = "sent, MB an hour"
)

// idleSize is a swarm that BenchmarkIdle measures.
type idleSize struct {
	name     string
	services int
	window   time.Duration
	// limits are the highest accepted ratios to the last release, by figure.
	limits map[string]float64
}

var idleSizes = []idleSize{
	{"empty", 0, time.Minute, map[string]float64{memory: memoryLimit, wakeUps: emptyLimit, sent: emptyLimit}},
	{"10-services", 10, 5 * time.Minute, nil},
	// Five minutes include a snapshot of Raft.
	{"100-services", 100, 5 * time.Minute, map[string]float64{
		memory: memoryLimit, processor: workLimit, writes: workLimit,
	}},
}

// BenchmarkIdle measures what idle swarms, tasks and health checks cost, beside the last release and Docker.
// `make bench-idle` runs it.
func BenchmarkIdle(b *testing.B) {
	var table idleTable
	passed := true
	run := func(name string, measure func(*testing.B) idleTable) {
		passed = b.Run(name, func(b *testing.B) {
			rows := measure(b)
			b.ReportMetric(0, "ns/op")
			b.Log("\n" + rows.String())
			table = append(table, rows...)
		}) && passed
	}
	for _, size := range idleSizes {
		run(size.name, size.measure)
	}
	run("task", measureTasks)
	for _, miss := range table.misses() {
		b.Error(miss)
	}
	if *lab.ResultsFile == "" || !passed {
		return
	}
	if err := lab.PutSection(*lab.ResultsFile, "Idle swarms", idleMethod+table.String()); err != nil {
		b.Fatal(err)
	}
}

// startCandidates starts a swarm with the program under test, and then one with the last release.
func startCandidates(b *testing.B, nodes int) []*meteredSwarm {
	swarms := []*meteredSwarm{startMeteredSwarm(b, lab.Binary(b), "", nodes)}
	if *idleAlone {
		return swarms
	}
	return append(swarms, startMeteredSwarm(b, releases.Last(b), "", nodes))
}

func (size idleSize) measure(b *testing.B) (rows idleTable) {
	const rest, samples = 70 * time.Second, 7 // an agent releases memory after an idle minute
	window, stacks := cmp.Or(*idleWindow, size.window), stacksFor(size.services)
	swarms := startCandidates(b, 3)
	tasks := make([][]swarm.Task, len(swarms))
	for i, s := range swarms {
		s.deployAll(stacks)
		tasks[i] = s.await(stacks * tasksPerStack)
	}
	<-time.After(min(rest, 2*window))

	watches := make([][]*nodeWatch, len(swarms))
	for i, s := range swarms {
		for node := range s.Nodes {
			watches[i] = append(watches[i], watchNode(s, node))
		}
	}
	began := time.Now()
	for sample := range time.Duration(samples) {
		<-time.After(time.Until(began.Add(window * (sample + 1) / samples)))
		for _, nodes := range watches {
			for _, w := range nodes {
				w.sampleMemory()
			}
		}
	}
	got := map[string]*[candidates][]float64{}
	for _, figure := range []string{memory, private, processor, writes, flushes, wakeUps, sent} {
		row := &idleRow{subject: size.name, figure: figure, limit: size.limits[figure]}
		rows, got[figure] = append(rows, row), &row.values
	}
	for i, nodes := range watches {
		for _, w := range nodes {
			for figure, value := range w.figures() {
				got[figure][i] = append(got[figure][i], value)
			}
		}
	}
	for i, s := range swarms {
		s.checkUndisturbed(tasks[i])
	}
	return rows
}

// counters are what a node has used up to a time.
type counters struct {
	at                     time.Time
	processor              time.Duration
	written, flushes, sent float64
	wakeUps                map[string]float64
}

// nodeWatch measures a node from its creation on.
type nodeWatch struct {
	swarm           *meteredSwarm
	node            int // an index
	first           counters
	memory, private []float64
}

func watchNode(s *meteredSwarm, node int) *nodeWatch {
	w := &nodeWatch{swarm: s, node: node}
	w.first = w.read()
	return w
}

func (w *nodeWatch) processes() []int {
	return withoutPrograms(w.swarm.meters[w.node].Processes(w.swarm.b))
}

func (w *nodeWatch) read() (c counters) {
	c.written, c.flushes = w.swarm.disks[w.node].Written(w.swarm.b)
	c.sent = w.swarm.Sent(w.node + 1)
	c.at, c.processor = time.Now(), w.swarm.meters[w.node].Total(w.swarm.b)
	c.wakeUps = lab.WakeUps(w.processes())
	return c
}

func (w *nodeWatch) sampleMemory() {
	pids := w.processes()
	w.memory = append(w.memory, lab.ProportionalMiB(pids))
	w.private = append(w.private, lab.PrivateMiB(pids))
}

func (w *nodeWatch) figures() map[string]float64 {
	last := w.read()
	took := last.at.Sub(w.first.at)
	var woken float64
	for thread, count := range last.wakeUps {
		woken += max(0, count-w.first.wakeUps[thread]) // a thread that has just ended reads as 0
	}
	fmt.Fprintf(w.swarm.b.Output(), "%s: %d processes with %d threads\n", w.swarm.Nodes[w.node].Dir,
		len(w.processes()), len(last.wakeUps))
	return map[string]float64{
		memory:    mean(w.memory),
		private:   mean(w.private),
		processor: 100 * (last.processor - w.first.processor).Seconds() / took.Seconds(),
		writes:    (last.written - w.first.written) / 1e6 / took.Hours(),
		flushes:   (last.flushes - w.first.flushes) / took.Minutes(),
		wakeUps:   woken / took.Seconds(),
		sent:      (last.sent - w.first.sent) / 1e6 / took.Hours(),
	}
}
