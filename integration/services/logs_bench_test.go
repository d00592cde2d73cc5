package services

import (
	"bufio"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var (
	logMegabytes = flag.Int("log-megabytes", 1000, "BenchmarkLogsSearch: the text that the three nodes keep together")
	logRounds    = flag.Int("log-rounds", 5, "BenchmarkLogs…: how often each case is measured")
	floodBytes   = flag.Int("flood-megabytes", 600, "BenchmarkLogsSlowdown: the text that the task writes in a round")
)

const needle = "NullPointerException"

// logsLab returns a lab. If the engine under test is a built-in one, each node has its own, like those of users.
func logsLab(b *testing.B, nodes int) *lab.Lab {
	engine := lab.EngineHost(b)
	if !lab.UsesBuiltin(b, engine) {
		return lab.NewOn(b, engine, nodes, 1)
	}
	l := lab.NewOn(b, "", nodes, 1)
	l.LoadArchive(b, engine, images.Tools)
	return l
}

// accessLog writes a file with lines like those of a web server, of which one in 10,000 has the needle. It returns
// the option that mounts it at /text.
func accessLog(b *testing.B, size int) (mount string) {
	f, err := os.Create(filepath.Join(b.TempDir(), "text"))
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	w, random := bufio.NewWriter(f), rand.New(rand.NewPCG(1, 2))
	for i := 0; size > 0; i++ {
		outcome := "ok"
		if i%10000 == 0 {
			outcome = needle
		}
		n, _ := fmt.Fprintf(w, `10.0.%d.%d - - "GET /products/%d/reviews?page=%d HTTP/1.1" 200 %d "Mozilla/5.0 (X11; `+
			`Linux x86_64; rv:%d.0) Gecko/20100101 Firefox" request=%016x took=%dms outcome=%s`+"\n", random.IntN(256),
			random.IntN(256), random.IntN(50000), random.IntN(9), random.IntN(90000), 120+random.IntN(9),
			random.Uint64(), random.IntN(900), outcome)
		size -= n
	}
	if err := w.Flush(); err != nil {
		b.Fatal(err)
	}
	return "type=bind,readonly,target=/text,source=" + f.Name()
}

// usage is what the agents have used so far, and the most memory that one of them has now.
type usage struct {
	cpu          float64
	read, memory uint64
}

func usageOf(b *testing.B, agents []int) (u usage) {
	for _, pid := range agents {
		p, err := procfs.NewProc(pid)
		if err != nil {
			b.Error(err)
			return u
		}
		stat, _ := p.Stat()
		io, _ := p.IO()
		status, _ := p.NewStatus()
		u.cpu, u.read, u.memory = u.cpu+stat.CPUTime(), u.read+io.RChar, max(u.memory, status.RssAnon)
	}
	return u
}

// measure runs a line of the shell. It returns its seconds, the processor time of it and the agents, what the agents
// have read and their highest memory in MB, and the number of lines.
func measure(b *testing.B, agents []int, line string) [5]float64 {
	before, peak, done := usageOf(b, agents), uint64(0), make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		for {
			peak = max(peak, usageOf(b, agents).memory)
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	})
	cmd, began := exec.CommandContext(b.Context(), "bash", "-o", "pipefail", "-c", line+" | wc -l"), time.Now()
	out, err := cmd.CombinedOutput()
	took, after := time.Since(began), usageOf(b, agents)
	close(done)
	watching.Wait()
	var lines float64
	if _, scanErr := fmt.Sscan(string(out), &lines); err != nil || scanErr != nil {
		b.Fatalf("%s: %v: %s", line, err, out)
	}
	cpu := after.cpu - before.cpu + (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	return [5]float64{took.Seconds(), cpu, float64(after.read-before.read) / 1e6, float64(peak) / 1e6, lines}
}

// BenchmarkLogsSearch compares searches in the kept logs of three nodes with zstdcat and grep on the same files.
func BenchmarkLogsSearch(b *testing.B) {
	skiptest.Program(b, "zstdcat", "zstd")
	l := logsLab(b, 3)
	l.On(b, 1, "service", "create", "--detach", "--name", "web", "--label", "com.docker.stack.namespace=shop", "--mode",
		"global-job", "--log-driver", "json-file", "--log-opt", "max-size=10g", "--no-resolve-image",
		"--mount", accessLog(b, *logMegabytes*1e6/3), images.Tools, "busybox", "cat", "/text")
	lab.Eventually(b, 20*time.Minute, "the end of the job", func() error {
		out := l.On(b, 1, "service", "ps", "--format", "{{.CurrentState}}", "web")
		if strings.Count(out, "Complete") != 3 {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	l.On(b, 1, "service", "rm", "web")
	ofSwarm := l.SwarmFilter(b)
	lab.Eventually(b, 20*time.Minute, "the removal of the containers", func() error {
		for i := 1; i <= l.Nodes; i++ {
			if out := l.Docker(b, i, "ps", "--all", "--quiet", "--filter", ofSwarm); out != "" {
				return fmt.Errorf("node%d has %s", i, out)
			}
		}
		return nil
	})
	late, _, _ := strings.Cut(l.On(b, 1, "logs", "--raw", "--timestamps", "--tail", "1000", "shop"), " ")
	files, search := l.Dir+"/node*/data/logs/*.zst", l.Binary+" -H "+l.Socket(1)+" logs shop "
	cases := [][2]string{
		{"`zstdcat \\| grep -F`", "zstdcat " + files + " | grep -F " + needle},
		{"`--grep`", search + "--grep " + needle},
		{"`--grep --ignore-case`", search + "--ignore-case --grep " + strings.ToLower(needle)},
		{"`--since`, for the last lines", search + "--since " + late},
		{"`--tail 1000`", search + "--tail 1000"},
	}
	agents, results := l.Agents(b), make([][5][]float64, len(cases))
	idle := usageOf(b, agents).memory
	for range *logRounds {
		for i, c := range cases {
			for column, value := range measure(b, agents, c[1]) {
				results[i][column] = append(results[i][column], value)
			}
		}
	}
	size, _ := lab.Command("bash", nil, "-c", "echo $(zstdcat "+files+" | wc -c) bytes in $(cat "+files+" | wc -c)")
	fmt.Printf("%s. Before the searches, the largest agent has %d MB.\n\n", strings.TrimSpace(size), idle/1e6)
	fmt.Println("| | Time | Processor time | Read by the agents | Largest agent | Lines |\n|---|---|---|---|---|---|")
	for i, r := range results {
		fmt.Printf("| %s | %.2f s | %.2f s | %.1f MB | %.0f MB | %.0f |\n", cases[i][0], lab.Median(r[0]),
			lab.Median(r[1]), lab.Median(r[2]), lab.Median(r[3]), lab.Median(r[4]))
	}
	want, got := results[0][4][0], results[1][4][0]
	if got != want {
		b.Errorf("the search finds %.0f lines, and grep %.0f", got, want)
	}
	b.ReportMetric(lab.Median(results[1][0])/lab.Median(results[0][0]), "times-grep")
}

// BenchmarkLogsSlowdown has a task write as fast as its engine takes lines: in turns on a node that keeps logs, and on
// one that does not.
func BenchmarkLogsSlowdown(b *testing.B) {
	const fileSize = 10e6
	l := logsLab(b, 2)
	l.Control(b, "kill", "node2")
	off := config.Config{DataDir: l.Data(2), Socket: "unused", KeepLogsSize: -1}
	if err := config.KeepFlags(off); err != nil {
		b.Fatal(err)
	}
	l.Control(b, "start", "node2")
	mount, agents := accessLog(b, fileSize), l.Agents(b)
	script := fmt.Sprintf("read began _ </proc/uptime; for i in $(busybox seq %d); do busybox cat /text; done; "+
		"read ended _ </proc/uptime; echo $began $ended", *floodBytes*1e6/fileSize)
	var seconds, cpu [2][]float64
	for round := range 2 * *logRounds {
		node, name := (round+round/2)%2, fmt.Sprint("flood", round) // each node is first in every other pair
		before := usageOf(b, agents[node:node+1])
		l.On(b, 1, "service", "create", "--quiet", "--name", name, "--mode", "replicated-job", "--mount", mount,
			"--constraint", fmt.Sprint("node.hostname==node", node+1), "--no-resolve-image", images.Tools, "sh", "-c",
			script)
		cpu[node] = append(cpu[node], usageOf(b, agents[node:node+1]).cpu-before.cpu)
		var began, ended float64
		lastLine := l.On(b, 1, "logs", "--raw", "--tail", "1", name)
		if _, err := fmt.Sscan(lastLine, &began, &ended); err != nil {
			b.Fatalf("%v in %q", err, lastLine)
		}
		seconds[node] = append(seconds[node], ended-began)
		l.On(b, 1, "service", "rm", name)
		lab.Eventually(b, time.Minute, "the last copy", func() error {
			if out := l.Docker(b, node+1, "ps", "--all", "--quiet", "--filter", "name="+name); out != "" {
				return fmt.Errorf("%s is left", out)
			}
			return nil
		})
	}
	fmt.Println("| | Time of the task | Processor time of the agent | All times |\n|---|---|---|---|")
	for node, name := range []string{"Logs are kept", "`--keep-logs-size 0`"} {
		fmt.Printf("| %s | %.2f s | %.2f s | %.1f |\n", name, lab.Median(seconds[node]), lab.Median(cpu[node]),
			seconds[node])
	}
	b.ReportMetric(100*(lab.Median(seconds[0])/lab.Median(seconds[1])-1), "%-slower")
}
