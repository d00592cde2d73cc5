package firewalls

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// relayMethod is the text above the table of BenchmarkRelay.
const relayMethod = `
The nodes run in network namespaces, with nftables as the firewall and NAT. First, a task behind a NAT talks to a task
on another worker through its VIP, while the firewall opens and closes UDP 5 times. The results are medians, except that
the stall is the longest of all. Then 21 workers that can reach only the leader of three managers download from each
other for 20 s, as fast as the two cores allow.

` + "`make bench-relay`" + ` writes this section.

| | Direct | Relayed | |
|---|---|---|---|
`

// BenchmarkRelay compares a path through a manager with the direct one. `make bench-relay` runs it.
func BenchmarkRelay(b *testing.B) {
	table := relayMethod
	b.Run("pair", func(b *testing.B) { table += relayedPair(b) })
	b.Run("crowd", func(b *testing.B) { table += relayedCrowd(b) })
	b.Log(table)
	if *lab.ResultsFile != "" && !b.Failed() {
		if err := lab.PutSection(*lab.ResultsFile, "Relaying through a manager", table); err != nil {
			b.Fatal(err)
		}
	}
}

func relayedPair(b *testing.B) (rows string) {
	s := newGuardedMachines(b, 3)
	behindNAT(s, 3, coneNAT)
	s.Start(1)
	s.Join(2, "worker", lab.MachineAddr(1)+":2377")
	s.Join(3, "worker", lab.MachineAddr(1)+":2377")
	s.On(1, "network", "create", "app")
	for _, node := range []string{"node2", "node3"} {
		for name, image := range map[string]string{"probe-": images.Probe, "iperf-": images.Load} {
			s.On(1, "service", "create", lab.Unwatched, "--name", name+node, "--network", "app",
				"--constraint", "node.hostname=="+node, image)
		}
	}
	ask := talk(s, "probe-node3", "probe-node2", 1, "2ms")
	var stream, trip [2][]float64
	var silence [2]time.Duration
	for range 5 {
		for _, i := range []int{1, 0} {
			ask()()
			firewall(s, 2, []string{anyTCP, anyUDP}[:2-i]...)
			awaitPath(s, 2, 3, []string{"direct", "node1"}[i])
			_, longest := ask()()
			silence[i] = max(silence[i], longest)
			out := s.On(1, "service", "exec", "iperf-node3", "iperf3", "-f", "g", "-t", "3", "-c", "iperf-node2")
			stream[i] = append(stream[i], lab.Number(b, `([0-9.]+) Gbits/sec +receiver`, out))
			out = s.On(1, "service", "exec", "probe-node3", "/probe", "trips", "probe-node2:7000")
			trip[i] = append(trip[i], lab.Number(b, `(\d+)`, out)/1000)
		}
	}
	return fmt.Sprintf("| one TCP stream, Gbit/s | %.2f | %.2f | ratio %.2f |\n",
		lab.Median(stream[0]), lab.Median(stream[1]), lab.Median(stream[1])/lab.Median(stream[0])) +
		fmt.Sprintf("| round trip of one byte, µs | %.0f | %.0f | %.0f more, with the extra hop |\n",
			lab.Median(trip[0]), lab.Median(trip[1]), lab.Median(trip[1])-lab.Median(trip[0])) +
		fmt.Sprintf("| TCP stall when switching to this path, ms | %d | %d | |\n",
			silence[0].Milliseconds(), silence[1].Milliseconds())
}

func relayedCrowd(b *testing.B) (rows string) {
	const managers, workers = 3, 21
	s, leader := newGuardedMachines(b, managers+workers), lab.MachineAddr(1)+":2377"
	s.Start(1, "--metrics-addr", "127.0.0.1:9464")
	s.Join(2, "manager", leader)
	s.Join(3, "manager", leader)
	s.On(1, "service", "create", lab.Unwatched, "--name", "first", "--publish", "8091:8080",
		"--constraint", "node.hostname==node2", images.Probe)
	var first []float64
	for i := managers + 1; i <= managers+workers; i++ {
		firewall(s, i, tcpWith(1))
		token, begin := s.On(1, "join-token", "-q", "worker"), time.Now()
		s.Start(i, "--join", leader, "--token", token)
		lab.Eventually(b, time.Minute, "an answer", func() error {
			_, err := s.FetchFrom(i, "http://127.0.0.1:8091/")
			return err
		})
		first = append(first, float64(time.Since(begin).Milliseconds()))
	}
	s.On(1, "service", "create", lab.Unwatched, "--name", "probe", "--mode", "global", "--publish", "8090:8080",
		"--constraint", "node.role==worker", images.Probe)
	metric := func(name string) float64 {
		metrics, _ := s.FetchFrom(1, "http://127.0.0.1:9464/metrics")
		return lab.Number(b, `\n`+name+` ([\d.]+)`, metrics)
	}
	const term, processorTime = "meshswarm_raft_term_count", "process_cpu_seconds_total"
	var rate, elections, leaderLoad [2]float64
	var changes [2][]float64
	for _, path := range []int{1, 0} {
		for i := managers + 1; path == 0 && i <= managers+workers; i++ {
			firewall(s, i, anyTCP, anyUDP)
		}
		for i := managers + 1; path == 0 && i <= managers+workers; i++ {
			awaitOutput(s, i, `NAT of this node: none$`, "doctor", "network") // no hint follows
		}
		termBefore, timeBefore := metric(term), 0.0
		rate[path], changes[path] = downloadAll(s, managers+1, workers, func() { timeBefore = metric(processorTime) })
		elections[path] = metric(term) - termBefore
		leaderLoad[path] = (metric(processorTime) - timeBefore) / downloadsLast.Seconds()
	}
	return fmt.Sprintf("| `up --join` begins → first response from a remote task, ms "+
		"| | %.0f | longest %.0f |\n",
		lab.Median(first), slices.Max(first)) +
		fmt.Sprintf("| 210 pairs together, Gbit/s | %.2f | %.2f | |\n", rate[0], rate[1]) +
		fmt.Sprintf("| the leader's processor time for each byte, ns | %.1f | %.1f | |\n",
			leaderLoad[0]*8/rate[0], leaderLoad[1]*8/rate[1]) +
		fmt.Sprintf("| an API change under that load, median and longest, ms | %.0f, %.0f | %.0f, %.0f | |\n",
			lab.Median(changes[0]), slices.Max(changes[0]), lab.Median(changes[1]), slices.Max(changes[1])) +
		fmt.Sprintf("| elections under that load | %.0f | %.0f | |\n", elections[0], elections[1])
}

const downloadsLast = 20 * time.Second

// downloadAll has some machines download from the tasks on all of them. It returns the rate in Gbit/s, and how many
// milliseconds changes of the swarm took meanwhile. It calls connected before the first download.
func downloadAll(s *lab.Machines, from, count int, connected func()) (rate float64, changes []float64) {
	var clients []*http.Client
	for i := from; i < from+count; i++ {
		for seen := map[string]bool{taskOn(s, i, "probe")[:12]: true}; len(seen) < count; {
			c := &http.Client{Timeout: time.Minute, Transport: &http.Transport{
				DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
					return s.Dial(ctx, i, network, addr)
				}}}
			defer c.CloseIdleConnections()
			var answer strings.Builder
			if download(s, c, "/", &answer) == 0 {
				s.T.FailNow()
			}
			if task := answer.String()[:12]; !seen[task] {
				seen[task], clients = true, append(clients, c)
			}
		}
	}
	var bytes atomic.Int64
	var running sync.WaitGroup
	connected()
	begin := time.Now()
	for _, c := range clients {
		running.Go(func() {
			for time.Since(begin) < downloadsLast && !s.T.Failed() {
				bytes.Add(download(s, c, "/big?n=262144", io.Discard))
			}
		})
	}
	for tick := time.Tick(200 * time.Millisecond); time.Since(begin) < downloadsLast; <-tick {
		asked := time.Now()
		spec := swarm.ConfigSpec{Name: fmt.Sprint(asked.UnixNano()), Data: []byte("x")}
		if _, err := s.Nodes[0].API.ConfigCreate(s.T.Context(), spec); err != nil {
			s.T.Error(err)
		}
		changes = append(changes, float64(time.Since(asked).Milliseconds()))
	}
	running.Wait()
	return float64(bytes.Load()) * 8 / float64(time.Since(begin)), changes
}

func download(s *lab.Machines, c *http.Client, path string, to io.Writer) (n int64) {
	resp, err := c.Get("http://127.0.0.1:8090" + path)
	if err == nil {
		defer resp.Body.Close()
		n, err = io.Copy(to, resp.Body)
	}
	if err != nil {
		s.T.Error(err)
	}
	return n
}
