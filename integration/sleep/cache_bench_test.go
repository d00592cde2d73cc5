package sleep

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

var (
	cached    = flag.Int("cached", 500, "how many stacks that can sleep BenchmarkSleepCache has")
	crawlTime = flag.Duration("crawl-time", 20*time.Minute, "how long its crawler visits them")
	crawlPace = flag.Duration("crawl-pace", time.Second, "the least time from one of its visits to the next")
)

// largeServer is like server, and holds 100 MiB, which dd cannot write into the pipe.
const largeServer = `
    image: meshswarm-example/shell:1
    init: true
    command: [sh, -c, "dd if=/dev/zero bs=100M count=1 | httpd -f -p 8080 -h /etc"]`

const cacheNodes = 3

// cache is a swarm of small machines. Its stacks s0 to s2 never sleep, and the others only to make room.
type cache struct {
	*lab.Machines
	b        *testing.B
	machines []lab.SmallMachine
}

// BenchmarkSleepCache has stacks that need several times the memory of three nodes of 1 GiB. All are requested at once,
// and then a crawler visits one after another. Nothing may be killed, and the leader must stay.
func BenchmarkSleepCache(b *testing.B) {
	c := &cache{b: b}
	for range cacheNodes {
		c.machines = append(c.machines, lab.NewSmallMachine(b, 1<<30, 100))
	}
	c.Machines = lab.NewMachinesWithEngines(b, cacheNodes)
	for i, n := range c.Nodes {
		n.Wrapper = c.machines[i].Wrapper()
	}
	c.Swarm(cacheNodes)

	c.phase("deploys", c.deploy)
	c.phase("rush", c.rush)
	<-time.After(20 * time.Second)
	inCrawl := c.phase("crawl", c.crawl)
	<-time.After(20 * time.Second)
	atRest := c.phase("rest", func() { <-time.After(time.Minute) })

	b.ReportMetric(inCrawl/atRest, "×p99")
}

// phase runs a part of the benchmark, and returns the 99th percentile of the sites that never sleep, in seconds.
func (c *cache) phase(name string, run func()) (p99 float64) {
	ctx, cancel := context.WithCancel(c.b.Context())
	var watchers sync.WaitGroup
	var times []float64
	var mostMemory float64
	if name != "deploys" {
		watchers.Go(func() { times = c.watchSites(ctx) })
	}
	watchers.Go(func() {
		for range ctxtime.Ticks(ctx, time.Second) {
			for _, m := range c.machines {
				mostMemory = max(mostMemory, m.Usage().Memory)
			}
		}
	})

	began, before := time.Now(), c.troubles()
	run()
	cancel()
	watchers.Wait()

	slices.Sort(times)
	if len(times) > 0 {
		p99 = times[len(times)*99/100]
	}
	awake := cacheNodes + *cached - strings.Count(c.On(1, "stack", "ls", "--format", "{{.State}}"), "asleep")
	fmt.Fprintf(c.b.Output(), "%s: %.0f s, p99 %.1f ms, at most %.0f MiB on a node, then %d stacks awake\n",
		name, time.Since(began).Seconds(), p99*1000, mostMemory/(1<<20), awake)
	if after := c.troubles(); after != before {
		c.b.Errorf("%s: the troubles were %+v, and are %+v", name, before, after)
	}
	return p99
}

// troubles counts what must not happen.
type troubles struct{ kernelKills, guardKills, elections int }

func (c *cache) troubles() (t troubles) {
	for i, n := range c.Nodes {
		log, err := os.ReadFile(filepath.Join(n.Dir, "d", "log"))
		check(c.b, err)

		t.kernelKills += int(c.machines[i].Usage().Kills)
		t.guardKills += strings.Count(string(log), "hardly any memory left")
		t.elections += strings.Count(string(log), "became leader")
	}
	return t
}

func (c *cache) deploy() {
	builder := images.Builder{Dir: "bin/images", Out: c.b.Output()}
	for _, n := range c.Nodes {
		check(c.b, builder.Ensure(c.b.Context(), n.API, images.Shell))
	}

	var deploys errgroup.Group
	deploys.SetLimit(12)
	for i := range cacheNodes + *cached {
		idle, service := "24h", server
		switch {
		case i < cacheNodes:
			idle = "never"
		case i%20 == 10:
			service = largeServer
		}

		file := composeFile(c.b, "x-sleep: "+idle+"\nservices:\n  web:"+service+siteOf(i, 8080)+"\n")
		deploys.Go(func() error {
			out, err := lab.Command(c.Binary, nil, "-H", c.Nodes[0].Host, "deploy", "--resolve-image", "never",
				"--compose-file", file, fmt.Sprint("s", i))
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	check(c.b, deploys.Wait())
}

// watchSites requests the sites that never sleep in turn, until ctx ends, and returns the times in seconds.
func (c *cache) watchSites(ctx context.Context) (times []float64) {
	for range ctxtime.Ticks(ctx, 50*time.Millisecond) {
		i := len(times)
		began := time.Now()
		if status, err := c.get(1+i/cacheNodes%cacheNodes, i%cacheNodes); status != http.StatusOK {
			c.b.Errorf("s%d, which never sleeps, answers %d, %v", i%cacheNodes, status, err)
		}
		times = append(times, time.Since(began).Seconds())
	}
	return times
}

// crawl visits the stacks in the same order again and again, so that each has been put to sleep since its last visit.
func (c *cache) crawl() {
	var waits []float64
	for began := time.Now(); time.Since(began) < *crawlTime; {
		stack := cacheNodes + len(waits)%*cached
		asked := time.Now()
		if status, err := c.get(1+len(waits)%cacheNodes, stack); status != http.StatusOK {
			c.b.Errorf("s%d answers %d, %v", stack, status, err)
		}
		waits = append(waits, time.Since(asked).Seconds())
		<-time.After(*crawlPace - time.Since(asked))
	}

	c.b.ReportMetric(float64(len(waits)), "visits")
	c.b.ReportMetric(lab.Median(waits), "visit-s-median")
	c.b.ReportMetric(slices.Max(waits), "visit-s-longest")
}

// rush requests all stacks at once.
func (c *cache) rush() {
	var served, turnedAway atomic.Int64
	var visitors sync.WaitGroup
	for i := range *cached {
		visitors.Go(func() {
			switch status, err := c.get(1+i%cacheNodes, cacheNodes+i); {
			case err == nil && status == http.StatusOK:
				served.Add(1)
			case err == nil && status == http.StatusServiceUnavailable:
				turnedAway.Add(1)
			default:
				c.b.Errorf("s%d answers %d, %v", cacheNodes+i, status, err)
			}
		})
	}
	visitors.Wait()

	c.b.ReportMetric(float64(served.Load()), "rush-served")
	c.b.ReportMetric(float64(turnedAway.Load()), "rush-503")
}

// get requests a stack's page at a node, on a new connection. A 503 without Retry-After is an error.
func (c *cache) get(node, stack int) (status int, _ error) {
	client := http.Client{Timeout: gate.Patience + time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return c.Dial(ctx, 0, network, lab.MachineAddr(node)+":80")
		},
	}}
	resp, err := client.Get(fmt.Sprintf("http://s%d.test/passwd", stack))
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()

	if resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") == "" {
		return resp.StatusCode, fmt.Errorf("no Retry-After in %v", resp.Header)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, err
}
