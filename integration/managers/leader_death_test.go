package managers

import (
	"fmt"
	"slices"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// BenchmarkLeaderDeath kills the leader of three managers again and again. It reports how long it takes until one of
// the others acknowledges a change, and until all of them do: `make bench-managers`.
func BenchmarkLeaderDeath(b *testing.B) {
	l := lab.New(b, 3, 3)
	var first, all []time.Duration
	for i := range b.N {
		leader := l.Leader(b, 1+i%3)
		killed := time.Now()
		if out, err := l.Run("lab", "kill", "--dir", l.Dir, fmt.Sprint("node", leader)); err != nil {
			b.Fatalf("kill: %v %s", err, out)
		}
		took := make(chan time.Duration, 2)
		for n := 1; n <= 3; n++ {
			if n == leader {
				continue
			}
			c := lab.Connect(b, l.Socket(n))
			go func() {
				name := fmt.Sprintf("after%d-%d", i, n)
				spec := swarm.ConfigSpec{Name: name, Data: []byte(name)}
				for tries := 0; ; tries++ {
					_, err := c.ConfigCreate(b.Context(), spec)
					// An earlier attempt was successful, but its response was lost.
					if err == nil || cerrdefs.IsConflict(err) {
						break
					}
					if tries == 20 {
						b.Errorf("through node%d: %v", n, err)
						break
					}
				}
				took <- time.Since(killed)
			}()
		}
		first, all = append(first, <-took), append(all, <-took)
		if out, err := l.Run("lab", "start", "--dir", l.Dir, fmt.Sprint("node", leader)); err != nil {
			b.Fatalf("start: %v %s", err, out)
		}
	}
	p50, p99 := quantile(first, 50), quantile(first, 99)
	b.ReportMetric(p50.Seconds(), "s/p50")
	b.ReportMetric(p99.Seconds(), "s/p99")
	b.ReportMetric(quantile(all, 99).Seconds(), "all-s/p99")
	if *lab.ResultsFile != "" && b.N > 1 {
		row := fmt.Sprintf("| The leader of three managers is killed %d times: time to the next acknowledged change | "+
			"p50 %.2f s, p99 %.2f s. Through every manager: p99 %.2f s | `make bench-managers` |",
			b.N, p50.Seconds(), p99.Seconds(), quantile(all, 99).Seconds())
		if err := lab.PutRow(*lab.ResultsFile, `(?m)^\| The leader of three managers is .*$`, row); err != nil {
			b.Fatal(err)
		}
	}
}

// quantile returns the smallest value that at least p percent do not exceed.
func quantile(d []time.Duration, p int) time.Duration {
	d = slices.Clone(d)
	slices.Sort(d)
	return d[(len(d)*p+99)/100-1]
}
