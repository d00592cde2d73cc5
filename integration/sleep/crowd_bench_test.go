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
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

var (
	crowd     = flag.Int("crowd", 200, "how many stacks BenchmarkSleepCrowd has; each tenth is a wiki")
	crowdTime = flag.Duration("crowd-time", 20*time.Minute, "how long their visitors come")
)

// wiki is MediaWiki with MariaDB. SITE stands for the line with its site.
const wiki = `
x-sleep: 10s
volumes: {settings: {}, data: {}}
services:
  web:
    image: meshswarm-example/wiki:1
    command: [sh, /mediawiki]
    volumes: ["settings:/data"]
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: [CMD, nc, 127.0.0.1, "80", -e, "true"], start_period: 5m, start_interval: 1s}SITE
  db:
    image: meshswarm-example/wiki:1
    command: [sh, /mariadb]
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, mariadb, -h, 127.0.0.1, -e, select 1], start_period: 5m, start_interval: 1s}
`

// crowdStack is a stack's file, the page that its visitors ask for, and a part of that page.
type crowdStack struct{ file, path, text string }

func isWiki(stack int) bool { return stack%10 == 0 }

func newCrowdStack(i int) crowdStack {
	if isWiki(i) { // the page's text is in the database
		file := strings.Replace(wiki, "SITE", siteOf(i, 80), 1)
		return crowdStack{file, "/index.php?title=Main_Page", "MediaWiki has been installed"}
	}
	return crowdStack{"x-sleep: 10s\nservices:\n  web:" + server + siteOf(i, 8080) + "\n", "/passwd", "root:x:0"}
}

// BenchmarkSleepCrowd has far more stacks on three nodes of 1 GiB than are awake at once. No request may fail.
func BenchmarkSleepCrowd(b *testing.B) {
	const nodes, visitors = 3, 6 // the stack that a visitor has left stays awake for most of the next visit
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
	var awake []float64
	var mostMemory [nodes]float64
	for range ctxtime.Ticks(ctx, 5*time.Second) {
		states := m.On(1, "stack", "ls", "--format", "{{.State}}")
		awake = append(awake, float64(*crowd-strings.Count(states, "asleep")))
		for i, machine := range machines {
			mostMemory[i] = max(mostMemory[i], machine.Usage().Memory)
		}
	}
	all.Wait()

	b.ReportMetric(float64(visits.requests), "requests")
	b.ReportMetric(lab.Median(awake), "awake")
	for kind, waits := range map[string][]float64{"busybox": visits.busyBoxWaits, "wiki": visits.wikiWaits} {
		if len(waits) == 0 {
			b.Fatalf("no visitor has come to a %s", kind)
		}
		b.ReportMetric(float64(len(waits)), kind+"-visits")
		b.ReportMetric(lab.Median(waits), kind+"-s-median")
		b.ReportMetric(slices.Max(waits), kind+"-s-longest")
	}
	for i, machine := range machines {
		b.ReportMetric(mostMemory[i]/(1<<20), fmt.Sprint("MiB-node", i+1))
		if machine.Usage().Kills > 0 {
			b.Errorf("node%d has run out of memory", i+1)
		}
	}
}

func deployCrowd(b *testing.B, m *lab.Machines) {
	builder := images.Builder{Dir: "bin/images", Out: b.Output()}
	for _, n := range m.Nodes {
		check(b, builder.Ensure(b.Context(), n.API, images.Shell, images.Wiki))
	}

	var deploys errgroup.Group
	deploys.SetLimit(12)
	for i := range *crowd {
		file := composeFile(b, newCrowdStack(i).file)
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
	// The waits are for the first response of each visit, in seconds.
	busyBoxWaits, wikiWaits []float64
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
	page := newCrowdStack(stack)
	waits := &v.busyBoxWaits
	if isWiki(stack) {
		waits = &v.wikiWaits
	}

	for i := range 10 {
		began := time.Now()
		text, err := lab.FetchWith(transport, fmt.Sprintf("http://s%d.test%s", stack, page.path), patience)
		if err != nil || !strings.Contains(text, page.text) {
			b.Errorf("stack %d at node%d answers %.300q, %v", stack, node, text, err)
		}

		v.mu.Lock()
		v.requests++
		if i == 0 {
			*waits = append(*waits, time.Since(began).Seconds())
		}
		v.mu.Unlock()
		<-time.After(time.Second)
	}
}
