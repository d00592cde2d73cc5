package nodes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/load"
)

var smallLasts = flag.Duration("lasts", 30*time.Minute, "how long BenchmarkSmallMachines deploys and sends requests")

// smallMethod is the text above the results of BenchmarkSmallMachines.
const smallMethod = `
Three unprivileged managers run the 100 services of the [idle swarms](#idle-swarms), with the default timeouts. From its
start, each node is limited to 1 GiB and a quarter of a core, together with its tasks. The memory limit includes the
page cache and the kernel's objects, but no operating system.

Each minute, a deploy replaces all tasks of another stack. Six clients with their own addresses send five HTTPS requests
a second each, to all sites and through all nodes. Half of them open a new connection for each request.

` + "`make bench-small`" + ` writes this section. It fails if a request, a deploy or a job fails, if there is an
election, if a node is marked as down, or if a task is replaced without a deploy.

`

// BenchmarkSmallMachines runs 100 services on three nodes with 1 GiB and a quarter of a core, under requests and with a
// deploy each minute. `make bench-small` runs it.
func BenchmarkSmallMachines(b *testing.B) {
	const nodes, bytes, percent = 3, 1 << 30, 25
	stacks := stacksFor(100)
	machines := make([]lab.SmallMachine, nodes)
	for i := range machines {
		machines[i] = lab.NewSmallMachine(b, bytes, percent)
	}
	network := lab.NewMachinesWithEngines(b, nodes)
	for i, n := range network.Nodes {
		n.Wrapper = machines[i].Wrapper()
		network.MountDisk(n.Number)
	}
	s := startIdleSwarm(b, network)
	began := time.Now()
	s.deployAll(stacks)
	s.await(stacks * tasksPerStack)
	firstDeploy := time.Since(began)

	stopRequests := s.requestSites(stacks)
	usage := watchUsage(machines)
	history := taskHistory{}
	deploys := s.deployEachMinute(stacks, func() {
		usage.sample()
		history.note(s.tasks())
	})
	requests := stopRequests()
	table := usage.table()
	s.await(stacks * tasksPerStack)
	history.note(s.tasks())

	if requests.Failed > 0 || requests.Missed > 0 {
		b.Errorf("%v:\n%s", requests, strings.Join(requests.Errors, "\n"))
	}
	for _, line := range append(s.Surprises(), history.faults()...) {
		b.Error(line)
	}
	for i, m := range machines {
		if kills := m.Usage().Kills; kills > 0 {
			b.Errorf("the kernel has killed %.0f processes on node%d", kills, i+1)
		}
	}
	text := fmt.Sprintf("| In %.0f minutes | Result |\n|---|---|\n| Requests | %v |\n"+
		"| Deploys | %d, with a median of %.0f s |\n| Before that, the first deploy of all stacks | %.0f s |\n\n%s",
		smallLasts.Minutes(), requests, len(deploys), lab.Median(deploys), firstDeploy.Seconds(), table)
	b.ReportMetric(0, "ns/op")
	b.Log("\n" + text)
	if *lab.ResultsFile == "" || b.Failed() {
		return
	}
	if err := lab.PutSection(*lab.ResultsFile, "A hundred services on small machines", smallMethod+text); err != nil {
		b.Fatal(err)
	}
}

// deployEachMinute deploys a new version of one stack after another, and calls observe in between. It returns how many
// seconds each deploy took.
func (s idleSwarm) deployEachMinute(stacks int, observe func()) (seconds []float64) {
	const observeEvery = 15 * time.Second
	var mu sync.Mutex
	var deploying sync.WaitGroup
	defer deploying.Wait() // observe may end the benchmark
	began := time.Now()
	for at := time.Duration(0); at < *smallLasts; at += observeEvery {
		if minute := int(at / time.Minute); at%time.Minute == 0 {
			deploying.Go(func() {
				start := time.Now()
				if err := s.deploy(minute%stacks, minute+1, "--wait"); err != nil {
					s.b.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				seconds = append(seconds, time.Since(start).Seconds())
			})
		}
		<-time.After(time.Until(began.Add(at + observeEvery)))
		observe()
	}
	deploying.Wait()
	return seconds
}

// requestSites waits until all sites respond on all nodes, and then sends requests until stop is called.
func (s idleSwarm) requestSites(stacks int) (stop func() load.Report) {
	const clients, rate, firstAddr = 6, 5, 100
	secure := &tls.Config{RootCAs: x509.NewCertPool()}
	if pem := s.On(1, "web", "ca"); !secure.RootCAs.AppendCertsFromPEM([]byte(pem)) {
		s.b.Fatalf("no certificate in %q", pem)
	}
	var urls []string
	for i := range stacks {
		urls = append(urls, fmt.Sprintf("https://%s.test:%s/passwd", stackName(i), lab.HTTPSPort))
	}
	configs := make([]load.Config, clients)
	for i := range configs {
		from := lab.MachineAddr(firstAddr + i)
		s.IP("-n", s.Tag+"-0", "addr", "add", from+"/24", "dev", "switch")
		configs[i] = load.Config{URLs: urls, Rate: rate, Workers: 100, KeepAlive: i >= len(s.Nodes),
			Transport: s.transport(from, lab.MachineAddr(1+i%len(s.Nodes)), secure)}
	}
	for _, c := range configs[:len(s.Nodes)] {
		for _, url := range urls {
			lab.Eventually(s.b, 2*time.Minute, url, func() error {
				_, err := lab.FetchWith(c.Transport, url, 15*time.Second)
				return err
			})
		}
		c.Transport.CloseIdleConnections()
	}
	ctx, cancel := context.WithCancel(s.b.Context())
	var sending sync.WaitGroup
	s.b.Cleanup(sending.Wait)
	reports := make([]load.Report, clients)
	for i, c := range configs {
		sending.Go(func() { reports[i] = load.Run(ctx, c) })
	}
	return func() (all load.Report) {
		cancel()
		sending.Wait()
		for _, r := range reports {
			all = all.Add(r)
		}
		return all
	}
}

// transport connects from an address of the switch to the sites of a node, whatever host a URL names.
func (s idleSwarm) transport(from, node string, secure *tls.Config) *http.Transport {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	return &http.Transport{
		TLSClientConfig: secure.Clone(), ForceAttemptHTTP2: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return lab.OpenSocket(s.Machines, 0, func() (net.Conn, error) {
				return dialer.DialContext(ctx, network, net.JoinHostPort(node, lab.HTTPSPort))
			})
		},
	}
}

// taskHistory has the last state of each task that was seen, by ID. The swarm itself keeps only the latest tasks.
type taskHistory map[string]swarm.Task

func (h taskHistory) note(tasks []swarm.Task) {
	for _, t := range tasks {
		h[t.ID] = t
	}
}

// faults describes the tasks that have failed, and those that were replaced by a task of the same version.
func (h taskHistory) faults() (lines []string) {
	seen := map[string]swarm.Task{}
	for _, t := range h {
		place := fmt.Sprint(t.Spec.ContainerSpec.Labels["com.docker.stack.namespace"], " ", t.ServiceID, ".", t.Slot,
			" ", t.Spec.ContainerSpec.Env)
		if state := t.Status.State; state == swarm.TaskStateFailed || state == swarm.TaskStateRejected {
			lines = append(lines, fmt.Sprintf("task %s of %s has failed: %s", t.ID, place, t.Status.Err))
		}
		if other, twice := seen[place]; twice && !isJobRun(t) {
			lines = append(lines, fmt.Sprintf("%s has had the tasks %s and %s", place, other.ID, t.ID))
		}
		seen[place] = t
	}
	return lines
}

// usageWatch measures machines from its creation on.
type usageWatch struct {
	machines []lab.SmallMachine
	began    time.Time
	first    []lab.MachineUsage
	most     []float64 // the highest sample of Memory
}

func watchUsage(machines []lab.SmallMachine) *usageWatch {
	w := &usageWatch{machines: machines, began: time.Now(), most: make([]float64, len(machines))}
	for _, m := range machines {
		w.first = append(w.first, m.Usage())
	}
	return w
}

func (w *usageWatch) sample() {
	for i, m := range w.machines {
		w.most[i] = max(w.most[i], m.Usage().Memory)
	}
}

func (w *usageWatch) table() string {
	const mib, periodsPerSecond = 1 << 20, 10
	seconds := time.Since(w.began).Seconds()
	text := "| Node | Most memory without the page cache, sampled every 15 s | Peak with the page cache | " +
		"Processor time | Periods of 100 ms in which it was throttled |\n|---|---|---|---|---|\n"
	for i, m := range w.machines {
		first, last := w.first[i], m.Usage()
		text += fmt.Sprintf("| %d | %.0f MiB | %.0f MiB | %.1f%% of a core | %.0f%% |\n", i+1, w.most[i]/mib,
			last.Peak/mib, 100*(last.Busy-first.Busy)/seconds,
			100*(last.Throttled-first.Throttled)/seconds/periodsPerSecond)
	}
	return text
}
