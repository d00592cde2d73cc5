package engines

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// enginesMethod is the text above the table of BenchmarkEngines, for a number of rounds.
const enginesMethod = `
The swarm has one node for each column. The clients run on another node, and reach the tasks through their VIPs. The
nodes for Docker, native and gVisor run as root, so their users are real. The other nodes run under an unprivileged
account without a range of user IDs. Each of the %d rounds measures all nodes in turn. The table shows the medians, with
the median ratio to Docker in parentheses.

` + "`make bench-engines`" + ` writes this section.

`

var onlyFigures = flag.String("figures", "", "measure only what matches this regular expression (BenchmarkEngines)")

// engineFigure is a row of the comparison.
type engineFigure struct {
	what, unit, format string
	of                 func(b *testing.B, l *lab.Lab, node engineNode) float64
}

var engineFigures = []engineFigure{
	{what: "`service create` → task running", unit: "ms", format: "%.0f",
		of: startOfTask},
	{what: "memory of an idle task, with its sandbox and helper processes", unit: "MiB", format: "%.1f",
		of: idleTask},
	{what: "one TCP stream to a task", unit: "Gbit/s", format: "%.2f",
		of: byClient(`([0-9.]+) Gbits/sec +receiver`, "iperf3 -f g -t 2 -c iperf-NODE")},
	{what: "one TCP stream from a task", unit: "Gbit/s", format: "%.2f",
		of: byClient(`([0-9.]+) Gbits/sec +receiver`, "iperf3 -f g -t 2 -R -c iperf-NODE")},
	{what: "nginx, 32 connections", unit: "requests/s", format: "%.0f",
		of: byClient(`Requests/sec: +([0-9.]+)`, "wrk -t 1 -c 32 -d 2 http://nginx-NODE:80/")},
	{what: "redis, `SET`, 50 connections", unit: "requests/s", format: "%.0f",
		of: byClient(`"SET","([0-9.]+)"`, "redis-benchmark -h redis-NODE -t set -n 20000 --csv")},
	{what: "`pgbench`, 4 connections, data in a volume", unit: "transactions/s", format: "%.0f",
		of: byClient(`tps = ([0-9.]+)`, "pgbench -h postgres-NODE -U postgres -n -c 4 -T 2 postgres")},
	{what: "the same, read-only", unit: "transactions/s", format: "%.0f",
		of: byClient(`tps = ([0-9.]+)`, "pgbench -h postgres-NODE -U postgres -n -S -c 4 -T 2 postgres")},
	{what: "`stat` of files in the task, by `find`", unit: "thousand calls/s", format: "%.0f", of: statRate},
}

// engineNode is a node whose tasks are measured, and its column in the table.
type engineNode struct {
	name, column string
	meter        *lab.ProcessorMeter // nil for Docker
	idle         []int               // the processes of its idle task
}

// engineNodes adds a node for each runtime of the built-in engine to a lab of two. Docker's node comes first.
func engineNodes(b *testing.B, l *lab.Lab) []engineNode {
	nodes := []engineNode{{name: "node2", column: "Docker"}}
	token := strings.TrimSpace(l.On(b, 1, "join-token", "-q", "worker"))
	for i, kind := range []struct {
		column, runtime string
		create          func(testing.TB, *lab.Lab) *lab.SoleNode
	}{
		{"native", "native", lab.NewSoleNode},
		{"native, emulated users", "native", lab.NewAccountNode},
		{"gVisor", "builtin", lab.NewSoleNode},
		{"gVisor, recorded owners", "builtin", lab.NewAccountNode},
		{"gVisor without namespaces", "gvisor-landlock", lab.NewAccountNode},
	} {
		meter := lab.NewProcessorMeter(b)
		own, name, addr := kind.create(b, l), fmt.Sprint("node", i+3), lab.Addr(i+3)
		own.Under = meter.Wrapper()
		own.Up(b, "--join", lab.Addr(1)+":2377", "--token", token, "--listen-addr", addr, "--publish-addr", addr,
			"--hostname", name, "--runtime", "builtin", "--oci-runtime", kind.runtime)
		nodes = append(nodes, engineNode{name: name, column: kind.column, meter: &meter})
	}
	return nodes
}

// BenchmarkEngines compares tasks on the built-in engine with tasks on Docker. `make bench-engines` runs it.
func BenchmarkEngines(b *testing.B) {
	l := lab.New(b, 2, 1)
	nodes := engineNodes(b, l)
	l.On(b, 1, "network", "create", "app")
	serve := func(name, node string, args ...string) {
		l.On(b, 1, append([]string{"service", "create", lab.Unwatched, "--no-healthcheck", "--network", "app",
			"--name", name, "--constraint", "node.hostname==" + node}, args...)...)
	}
	serve("clients", "node1", images.Load, "sleep", "1000000")
	for i, n := range nodes {
		serve("iperf-"+n.name, n.name, images.Load)
		nodes[i].idle = startIdleTask(b, l, n)
		serve("nginx-"+n.name, n.name, images.Nginx)
		serve("redis-"+n.name, n.name, images.Redis)
		serve("postgres-"+n.name, n.name, "--user", "postgres", "--mount", "type=volume,target=/data", images.Postgres,
			"sh", "-c", "initdb -D /data/db -U postgres --auth trust --no-locale --no-sync && "+
				"echo host all all all trust >>/data/db/pg_hba.conf && "+
				"exec postgres -D /data/db -c listen_addresses='*' -c unix_socket_directories=/tmp")
		lab.Eventually(b, time.Minute, "the database on "+n.name, func() error {
			out, err := l.Run("-H", l.Socket(1), "service", "exec", "clients", "pgbench", "-h", "postgres-"+n.name,
				"-U", "postgres", "-i", "-s", "5", "postgres")
			if err != nil {
				return fmt.Errorf("%w %s", err, out)
			}
			return nil
		})
	}
	figures := slices.DeleteFunc(slices.Clone(engineFigures), func(f engineFigure) bool {
		return !regexp.MustCompile(*onlyFigures).MatchString(f.what)
	})
	got := make([][][]float64, len(figures)) // by figure, node and round
	for i := range got {
		got[i] = make([][]float64, len(nodes))
	}
	for round := range b.N {
		for i, f := range figures {
			for turn := range nodes {
				n := (round + turn) % len(nodes) // each comes first in turn
				got[i][n] = append(got[i][n], f.of(b, l, nodes[n]))
			}
		}
	}
	table := "| |"
	for _, n := range nodes {
		table += " " + n.column + " |"
	}
	table += " |\n|" + strings.Repeat("---|", len(nodes)+2) + "\n"
	for i, f := range figures {
		b.Logf("%s: %.4g %s", f.what, got[i], f.unit)
		table += f.row(got[i])
	}
	b.Log("\n" + table)
	if *lab.ResultsFile == "" || b.N == 1 {
		return
	}
	text := fmt.Sprintf(enginesMethod, b.N) + table
	if err := lab.PutSection(*lab.ResultsFile, "The built-in engine compared with Docker", text); err != nil {
		b.Fatal(err)
	}
}

// row is the table's row for the figures of all nodes and rounds.
func (f engineFigure) row(got [][]float64) string {
	docker := got[0]
	row := fmt.Sprintf("| %s | "+f.format+" |", f.what, lab.Median(docker))
	for _, rounds := range got[1:] {
		var ratios []float64
		for i := range rounds {
			ratios = append(ratios, rounds[i]/docker[i])
		}
		row += fmt.Sprintf(" "+f.format+" (%.2f) |", lab.Median(rounds), lab.Median(ratios))
	}
	return fmt.Sprintf("%s %s |\n", row, f.unit)
}

func startOfTask(b *testing.B, l *lab.Lab, n engineNode) float64 {
	name := fmt.Sprint("start", time.Now().UnixNano())
	return float64(runAsService(b, lab.Connect(b, l.Socket(1)), name, n.name).Microseconds()) / 1000
}

// byClient returns a measurement by a command of the clients' image. NODE stands for the node's name, and the pattern's
// group is the result.
func byClient(pattern, command string) func(*testing.B, *lab.Lab, engineNode) float64 {
	return func(b *testing.B, l *lab.Lab, n engineNode) float64 {
		words := strings.Fields(strings.ReplaceAll(command, "NODE", n.name))
		out := l.On(b, 1, append([]string{"service", "exec", "clients"}, words...)...)
		return lab.Number(b, pattern, out)
	}
}

// statRate lets a task look at each of a thousand files many times, as PHP does with the sources of an application.
func statRate(b *testing.B, l *lab.Lab, n engineNode) float64 {
	const times = 200
	script := fmt.Sprintf(`busybox mkdir -p /tmp/app/src && cd /tmp/app/src && busybox touch $(busybox seq 1000) &&
		busybox time -p busybox find $(busybox yes /tmp/app | head -%d) -type f -size +1 2>&1`, times)
	return times / lab.Number(b, `real ([0-9.]+)`, l.On(b, 1, "service", "exec", "iperf-"+n.name, "sh", "-c", script))
}

// startIdleTask starts a task on a node on which nothing else starts meanwhile, and returns all processes that it has
// added.
func startIdleTask(b *testing.B, l *lab.Lab, n engineNode) []int {
	var before []int
	if n.meter != nil {
		before = n.meter.Processes(b)
	}
	name := "idle-" + n.name
	l.On(b, 1, "service", "create", "--network", "app", "--name", name, "--constraint", "node.hostname=="+n.name,
		images.Probe)
	tasks, err := lab.Connect(b, l.Socket(1)).TaskList(b.Context(), swarm.TaskListOptions{Filters: filters.NewArgs(
		filters.Arg("service", name), filters.Arg("desired-state", "running"))})
	if err != nil || len(tasks) != 1 {
		b.Fatalf("%d idle tasks on %s: %v", len(tasks), n.name, err)
	}
	if n.meter == nil {
		return lab.DockerProcesses(b, lab.Connect(b, l.Engine), tasks)
	}
	return n.meter.AddedProcesses(b, before, tasks)
}

// idleTask returns the memory of the idle task's processes in MiB.
func idleTask(b *testing.B, _ *lab.Lab, n engineNode) float64 {
	for _, pid := range n.idle {
		if lab.Executable(pid) == "" {
			b.Fatalf("process %d of the idle task on %s has ended", pid, n.name)
		}
	}
	return lab.PrivateMiB(n.idle)
}
