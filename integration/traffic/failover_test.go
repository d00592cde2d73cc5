package traffic

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const failoverMethod = `
Three managers and a worker are the entry nodes for %d domains with the option ` + "`dns`" + `.
The zone is served by Knot on the same machine. The benchmark kills a node, and measures the time until Knot's answers
for all domains no longer contain that node's address. Resolvers may cache the old answer for another 60 s.

` + "`make bench-sites`" + ` writes this section.

| Killed node | Time until its records are gone |
|---|---|
| a worker | %.1f s |
| the leader | %.1f s |
`

// BenchmarkSitesFailover measures how long the address records of a dead node stay. `make bench-sites` runs it.
func BenchmarkSitesFailover(b *testing.B) {
	hosts := make([]string, 100)
	create := []string{"service", "create", "--detach", "--name", "web", "--replicas", "0"}
	for i := range hosts {
		hosts[i] = fmt.Sprintf("h%d.example.test", i)
		create = append(create, "--web", hosts[i]+":8080,dns")
	}
	knot, l := zonetest.NewKnot(b, "example.test"), lab.New(b, 4, 3)
	l.DetectFailures(b)
	l.UseWebPorts(b)
	l.UseDNS(b, knot)
	l.On(b, 1, append(create, images.Probe)...)
	live := []int{1, 2, 3, 4}
	awaitRecords(b, knot, hosts, live...)
	kill := func(i int) time.Duration {
		start := time.Now()
		l.Control(b, "kill", fmt.Sprint("node", i))
		live = slices.DeleteFunc(live, func(n int) bool { return n == i })
		awaitRecords(b, knot, hosts, live...)
		return time.Since(start)
	}
	worker := kill(4)
	leader := kill(l.Leader(b, 1))
	for b.Loop() { // a node dies once; this keeps the benchmark from being run again
	}
	if max(worker, leader) > 30*time.Second {
		b.Error("records have stayed for more than 30 s")
	}
	table := fmt.Sprintf(failoverMethod, len(hosts), worker.Seconds(), leader.Seconds())
	fmt.Println(table)
	if *lab.ResultsFile != "" && !b.Failed() {
		if err := lab.PutSection(*lab.ResultsFile, "Failover of address records", table); err != nil {
			b.Fatal(err)
		}
	}
}

// awaitRecords waits until hosts point at exactly these nodes. It asks more often than lab.Eventually.
func awaitRecords(t testing.TB, knot *zonetest.Server, hosts []string, nodes ...int) {
	t.Helper()
	var want []string
	for _, i := range nodes {
		want = append(want, lab.Addr(i))
	}
	for _, host := range hosts {
		for end := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
			if got := knot.Query(t, host, "A"); slices.Equal(got, want) {
				break
			} else if time.Now().After(end) {
				t.Fatalf("%s points at %v, want %v", host, got, want)
			}
		}
	}
}

// records: a host follows the entry nodes, and the commands say what the swarm does.
func (s *sites) records(t *testing.T) {
	knot, hosts := zonetest.NewKnot(t, "example.test"), []string{"shop.example.test"}
	knot.Add(t, "www.example.test. CNAME shop.example.test.")
	create := []string{"-H", s.Socket(1), "service", "create", "--detach", "--name", "named", "--replicas", "0",
		"--web", hosts[0] + ":80,http,dns", "--web", "www.example.test:80,http,dns", images.Site}
	if out, err := s.Run(create...); err == nil || !strings.Contains(out, "--dns-provider") {
		t.Errorf("without a provider: %v: %s", err, out)
	}
	s.UseDNS(t, knot)
	s.On(t, 1, create[2:]...)
	awaitRecords(t, knot, hosts, 1, 2)
	s.On(t, 1, "node", "update", "--label-add", "meshswarm.web.address=none", "node1")
	awaitRecords(t, knot, hosts, 2)
	for command, want := range map[string]string{
		"web ls": "ready 127.0.0.2 ", "status": "www.example.test has a DNS problem: it is a CNAME",
	} {
		lab.Eventually(t, time.Minute, command, func() error {
			out, _ := s.Run(append([]string{"-H", s.Socket(1)}, strings.Fields(command)...)...)
			if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
				return fmt.Errorf("no %q in:\n%s", want, out)
			}
			return nil
		})
	}
	s.On(t, 1, "service", "rm", "named")
}
