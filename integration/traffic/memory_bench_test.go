package traffic

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	smallMachine = 512 << 20
	// maxDownloadKiB is what a slow download may cost an agent.
	maxDownloadKiB = 150
	floodFor       = 45 * time.Second
)

// floodedService creates a service on a node, with a site and a published port.
func floodedService(b *testing.B, l *lab.Lab, node int, flags ...string) *tls.Config {
	l.UseWebPorts(b)
	l.On(b, 1, slices.Concat([]string{"service", "create", lab.Unwatched, "--name", "flooded", "--stop-grace-period=0s",
		"--constraint", fmt.Sprint("node.hostname==node", node), "--publish", floodPort + ":8080",
		"--web", "flood.test:8080"}, flags, []string{images.Site})...)
	_, secure := l.SiteCA(b)
	awaitSite(b, floodSite+"/who")
	return secure
}

func agentKiB(b *testing.B, pid int, field string) int {
	return lab.ProcKiB(b, fmt.Sprintf("/proc/%d/status", pid), field)
}

// BenchmarkSlowDownloads measures what a slow download costs the agents of a machine with plenty of memory.
// `make bench-memory` runs it.
func BenchmarkSlowDownloads(b *testing.B) {
	const downloads = 1000
	for _, tc := range []struct {
		name, url string
		http2     bool
		node      int      // of the task
		flags     []string // of its service
	}{
		{"HTTP2 local", floodSite, true, 1, nil}, {"HTTP2 remote", floodSite, true, 2, nil},
		{"HTTP1 local", floodSite, false, 1, nil}, {"HTTP1 remote", floodSite, false, 2, nil},
		{"HTTP1 local, stack", floodSite, false, 1, []string{"--cap-add=NET_ADMIN"}},
		{"port local", floodPublished, false, 1, nil}, {"port remote", floodPublished, false, 2, nil},
	} {
		b.Run(tc.name, func(b *testing.B) {
			l := lab.New(b, tc.node, 1)
			secure, agents := floodedService(b, l, tc.node, tc.flags...), l.Agents(b)
			var before []int
			for _, pid := range agents {
				before = append(before, agentKiB(b, pid, "RssAnon:"))
			}
			f := &flood{count: downloads, from: 1, http2: tc.http2, client: slowDownload(tc.url)}
			ctx, cancel := context.WithCancel(b.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			running.Go(func() { f.run(ctx, secure) })
			lab.Eventually(b, 2*time.Minute, "the downloads begin", func() error {
				if n := f.served.Load(); n < downloads*9/10 {
					return fmt.Errorf("%d are in progress", n)
				}
				return nil
			})
			most := slices.Clone(before)
			for end := time.Now().Add(floodFor); time.Now().Before(end); _ = ctxtime.Sleep(ctx, time.Second) {
				for i, pid := range agents {
					most[i] = max(most[i], agentKiB(b, pid, "RssAnon:"))
				}
			}
			for i := range agents {
				n := f.served.Load()
				cost := float64(most[i]-before[i]) / float64(n)
				b.ReportMetric(cost, fmt.Sprintf("KiB/download@node%d", i+1))
				if cost > maxDownloadKiB || n < downloads*9/10 {
					b.Errorf("node%d: %.0f KiB for each of %d downloads", i+1, cost, n)
				}
			}
		})
	}
}

// BenchmarkOverload offers the leader of three managers, which has 512 MiB, ten times its budget of 128 MiB.
// `make bench-memory` runs it.
func BenchmarkOverload(b *testing.B) {
	l, group := smallLeader(b)
	secure, agent, elected := floodedService(b, l, 1), l.Agents(b)[0], elections(b, l)
	floods := []*flood{ // with about what each client would take of the budget, 1,280 MiB in all
		{count: 2400, http2: true, client: slowDownload(floodSite)},        // 140 KiB
		{count: 1600, client: slowDownload(floodPublished)},                // 92 KiB
		{count: 1800, http2: true, client: upload("/upload", time.Second)}, // 140 KiB
		{count: 300, http2: true, client: upload("/held", 0)},              // 1.1 MiB
		{count: 2000, client: idleAtSite},                                  // 40 KiB
		{count: 2600, client: idleAtPort},                                  // 16 KiB
	}
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for i, f := range floods {
		f.from = byte(i + 1)
		running.Go(func() { f.run(ctx, secure) })
	}
	var status string
	running.Go(func() {
		if ctxtime.Sleep(ctx, floodFor/2) == nil {
			status, _ = l.Run("-H", l.Socket(1), "status")
		}
	})
	visits := visit(b, &flood{from: 100, http2: true, secure: secure}, floodFor, floodSite, floodPublished)
	downloads := floods[0].served.Load() + floods[1].served.Load()
	cancel()
	running.Wait()

	if now := l.Agents(b)[0]; now != agent || elections(b, l) != elected {
		b.Fatalf("the agent %d is now %d, or there was an election", agent, now)
	}
	if !strings.Contains(status, "memory budget for traffic (128MiB)") {
		b.Errorf("status does not name the budget:\n%s", status)
	}
	b.Log(regexp.MustCompile(`.*memory budget.*`).FindString(status))
	b.ReportMetric(float64(agentKiB(b, agent, "VmHWM:"))/1024, "MiB-agent")
	b.ReportMetric(group.peak(b)/(1<<20), "MiB-cgroup")
	b.ReportMetric(float64(downloads), "downloads")
	b.ReportMetric(float64(len(visits)), "visits")
	b.ReportMetric(lab.Median(visits), "ms-median")
	b.ReportMetric(slices.Max(visits), "ms-slowest")
}

// visit is an ordinary client of some URLs, with a new connection each time. It returns the times in ms.
func visit(b *testing.B, from *flood, d time.Duration, bases ...string) (times []float64) {
	for end := time.Now().Add(d); time.Now().Before(end); _ = ctxtime.Sleep(b.Context(), 200*time.Millisecond) {
		for _, base := range bases {
			c, began := from.newClient(), time.Now()
			c.Timeout = 20 * time.Second
			resp, err := c.Get(base + "/who")
			if err == nil {
				_, err = io.Copy(io.Discard, resp.Body)
				_ = resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					err = errors.New(resp.Status)
				}
			}
			c.CloseIdleConnections()
			if err != nil {
				b.Errorf("an ordinary client of %s: %v", base, err)
			}
			times = append(times, time.Since(began).Seconds()*1000)
		}
	}
	return times
}

// elections counts how often a node of the lab has become the leader.
func elections(b *testing.B, l *lab.Lab) (n int) {
	for i := 1; i <= l.Nodes; i++ {
		n += strings.Count(l.On(b, i, "node", "logs", "self"), `msg="became leader"`)
	}
	return n
}

// smallLeader starts three managers, of which the first stays in a control group with little memory. A node reads its
// limit when it starts, so all start in that group.
func smallLeader(b *testing.B) (*lab.Lab, memoryGroup) {
	own, small := newMemoryGroup(b, "leader", smallMachine)
	small.add(b, os.Getpid())
	defer own.add(b, os.Getpid())
	l := lab.New(b, 3, 3)
	for _, pid := range slices.Concat(l.Parents(b)[1:], l.Agents(b)[1:]) {
		own.add(b, pid)
	}
	return l, small
}

// memoryGroup is a control group of the memory controller.
type memoryGroup struct{ dir, peakFile string }

// newMemoryGroup returns the group of this process, and a new one with so many bytes of memory.
func newMemoryGroup(b *testing.B, name string, memory int) (own, small memoryGroup) {
	const root = "/sys/fs/cgroup"
	name = "meshswarm-bench-" + name
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		b.Fatal(err)
	}
	limitFile := "memory.max"
	if v1 := regexp.MustCompile(`(?m)^\d+:memory:(.*)`).FindSubmatch(groups); v1 != nil {
		own.dir, limitFile = filepath.Join(root, "memory", string(v1[1])), "memory.limit_in_bytes"
		small = memoryGroup{filepath.Join(own.dir, name), "memory.max_usage_in_bytes"}
	} else { // in version 2, a group with processes cannot pass the controller on
		own.dir = filepath.Join(root, strings.TrimSpace(strings.TrimPrefix(string(groups), "0::")))
		small = memoryGroup{filepath.Join(root, name), "memory.peak"}
	}
	if err := os.Mkdir(small.dir, 0o755); err != nil {
		skiptest.Lacks(b, "a control group, which needs root: %v", err)
	}
	b.Cleanup(func() {
		lab.Eventually(b, time.Minute, "the control group is removed", func() error { return os.Remove(small.dir) })
	})
	small.write(b, limitFile, memory)
	return own, small
}

func (g memoryGroup) write(b *testing.B, file string, n int) {
	if err := os.WriteFile(filepath.Join(g.dir, file), []byte(strconv.Itoa(n)), 0); err != nil {
		b.Fatal(err)
	}
}

func (g memoryGroup) add(b *testing.B, pid int) { g.write(b, "cgroup.procs", pid) }

// peak returns the most that the group has used, in bytes.
func (g memoryGroup) peak(b *testing.B) float64 {
	text, err := os.ReadFile(filepath.Join(g.dir, g.peakFile))
	if err != nil {
		b.Fatal(err)
	}
	return lab.Number(b, `(\d+)`, string(text))
}
