package sleep

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var (
	crowd     = flag.Int("crowd", 200, "how many stacks BenchmarkSleepCrowd has; each tenth is a real one")
	crowdTime = flag.Duration("crowd-time", 20*time.Minute, "how long their visitors come")
)

// crowdStack returns the file of the i-th stack. A real one has nginx and PostgreSQL, and the others BusyBox.
func crowdStack(i int) (text, path string) {
	const top = "x-sleep: 10s\nvolumes: {data: {}}\nservices:\n  web:"
	if i%10 != 0 {
		return top + server + siteOf(i, 8080) + "\n", "/passwd"
	}
	return top + "\n    image: " + images.Nginx + "\n    depends_on: [db]" + siteOf(i, 80) + "\n" + postgres, "/"
}

// BenchmarkSleepCrowd has far more stacks on three nodes of 1 GiB than are awake at once. No request may fail.
func BenchmarkSleepCrowd(b *testing.B) {
	const nodes, visitors = 3, 5 // each stays as long as its last stack then stays awake
	var machines []lab.SmallMachine
	for range nodes {
		machines = append(machines, lab.NewSmallMachine(b, 1<<30, 100))
	}
	m := lab.NewMachinesWithEngines(b, nodes)
	for i, n := range m.Nodes {
		n.Wrapper = machines[i].Wrapper()
	}
	m.Swarm(nodes)
	deployCrowd(b, m)

	ctx, cancel := context.WithTimeout(b.Context(), *crowdTime)
	defer cancel()
	var visits visits
	var all sync.WaitGroup
	for v := range uint64(visitors) {
		all.Go(func() {
			for random := rand.New(rand.NewPCG(1, v)); ctx.Err() == nil; {
				visits.make(b, m, 1+random.IntN(nodes), random.IntN(*crowd))
			}
		})
	}
	all.Wait()

	b.ReportMetric(float64(visits.requests), "requests")
	b.ReportMetric(float64(len(visits.waits)), "visits")
	b.ReportMetric(lab.Median(visits.waits), "s-median-wait")
	b.ReportMetric(slices.Max(visits.waits), "s-longest-wait")
	for i, machine := range machines {
		usage := machine.Usage()
		b.ReportMetric(usage.Memory/(1<<20), fmt.Sprint("MiB-node", i+1))
		if usage.Kills > 0 {
			b.Errorf("node%d has run out of memory", i+1)
		}
	}
}

func deployCrowd(b *testing.B, m *lab.Machines) {
	builder := images.Builder{Dir: "bin/images", Out: b.Output()}
	for _, n := range m.Nodes {
		check(b, builder.Ensure(b.Context(), n.API, images.Shell, images.Nginx, images.Postgres))
	}

	var deploys errgroup.Group
	deploys.SetLimit(12)
	for i := range *crowd {
		text, _ := crowdStack(i)
		file := composeFile(b, text)
		deploys.Go(func() error {
			out, err := lab.Command(m.Binary, nil, "-H", m.Nodes[0].Host, "deploy", "--resolve-image", "never",
				"--compose-file", file, fmt.Sprint("s", i))
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	check(b, deploys.Wait())
}

// visits has what the visitors have seen.
type visits struct {
	mu       sync.Mutex
	requests int
	waits    []float64 // for the first response of each visit, in seconds
}

// make sends a stack ten requests through a node, one each second.
func (v *visits) make(b *testing.B, m *lab.Machines, node, stack int) {
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return lab.OpenSocket(m, node, func() (net.Conn, error) {
				return net.Dial("tcp", lab.MachineAddr(node)+":80")
			})
		},
	}
	_, path := crowdStack(stack)

	for i := range 10 {
		began := time.Now()
		text, err := lab.FetchWith(transport, fmt.Sprintf("http://s%d.test%s", stack, path), patience)
		if err != nil || strings.TrimSpace(text) == "" {
			b.Errorf("stack %d at node%d answers %q, %v", stack, node, text, err)
		}

		v.mu.Lock()
		v.requests++
		if i == 0 {
			v.waits = append(v.waits, time.Since(began).Seconds())
		}
		v.mu.Unlock()
		<-time.After(time.Second)
	}
}
