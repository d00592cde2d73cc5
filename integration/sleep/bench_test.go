package sleep

import (
	"flag"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var (
	sleepers = flag.Int("sleepers", 300, "how many stacks BenchmarkSleepIdle has")
	window   = flag.Duration("window", time.Minute, "how long BenchmarkSleepIdle measures each time")
)

// server is a service with BusyBox's web server, which serves /passwd.
const server = `
    image: meshswarm-example/shell:1
    init: true
    command: [httpd, -f, -p, "8080", -h, /etc]`

const healthCheck = `
    healthcheck: {test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1:8080/passwd"], interval: 1s}`

// twoLevels returns a file whose service web has a port, and starts when db is healthy.
func twoLevels(port int) string {
	return fmt.Sprintf(`
x-sleep: 1s
services:
  db:%[1]s
  web:%[1]s
    ports: ["127.0.0.1:%[2]d:8080"]
    depends_on: {db: {condition: service_healthy}}
`, server+healthCheck, port)
}

// siteOf returns the line that gives the service of the i-th stack its site.
func siteOf(i, port int) string { return fmt.Sprintf("\n    x-web: s%d.test:%d,http", i, port) }

func fetch(port int) error {
	_, err := lab.FetchWith(once.Transport, fmt.Sprintf("http://127.0.0.1:%d/passwd", port), patience)
	return err
}

// BenchmarkSleepWake compares the first byte from a sleeping stack with that after `docker compose start`. The servers
// listen at once, so all of the time is the orchestrator's.
func BenchmarkSleepWake(b *testing.B) {
	const ourPort, composePort, levels = 18080, 18081, 2
	s := newSwarm(b, 1, images.Shell)
	s.deploy(b, "wake", composeFile(b, twoLevels(ourPort)))

	// Docker's ports are outside the lab's network, so Compose's time ends without a request, which favors it.
	peerFile := composeFile(b, strings.Replace(twoLevels(composePort), "    ports:", "    # ports:", 1))
	docker := lab.DockerHost(b) // it cannot ask during the cleanup
	compose := func(args ...string) {
		args = append([]string{"--project-name", "sleep-bench", "--file", peerFile}, args...)
		out, err := lab.Command("docker-compose", []string{"DOCKER_HOST=" + docker}, args...)
		if err != nil {
			b.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	builder := images.Builder{Dir: "bin/images", Out: b.Output()}
	check(b, builder.Ensure(b.Context(), lab.Connect(b, docker), images.Shell))
	compose("up", "--detach", "--pull", "never")
	b.Cleanup(func() { compose("down") })

	var ours, peers []float64
	for b.Loop() {
		compose("stop")
		s.awaitAsleep(b, "wake")

		began := time.Now()
		check(b, fetch(ourPort))
		ours = append(ours, time.Since(began).Seconds())
		s.awaitAsleep(b, "wake")

		began = time.Now()
		compose("start")
		peers = append(peers, time.Since(began).Seconds())
	}

	b.ReportMetric(lab.Median(ours), "s")
	b.ReportMetric(lab.Median(ours)/levels, "s/level")
	b.ReportMetric(lab.Median(ours)/lab.Median(peers), "×compose")
}

// BenchmarkSleepIdle compares a manager that has many sleeping stacks with the same manager before.
func BenchmarkSleepIdle(b *testing.B) {
	s := newSwarm(b, 1, images.Shell)
	file := func(i int) string {
		return composeFile(b, fmt.Sprintf("x-sleep: 1s\nservices:\n  web:%s%s\n", server, siteOf(i, 8080)))
	}
	measure := func() (mib, seconds float64) {
		<-time.After(*window) // for the garbage to be returned
		agents := s.Agents(b)
		before := lab.ProcessorTime(agents)
		<-time.After(*window)
		return lab.PrivateMiB(agents), (lab.ProcessorTime(agents) - before).Seconds()
	}
	emptyMiB, emptySeconds := measure()

	var deploys errgroup.Group
	deploys.SetLimit(40)
	for i := range *sleepers {
		args := []string{"-H", s.Socket(1), "deploy", "--resolve-image", "never", "-c", file(i), fmt.Sprint("s", i)}
		deploys.Go(func() error {
			if out, err := s.Run(args...); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	check(b, deploys.Wait())
	s.awaitAsleep(b, fmt.Sprint("s", *sleepers-1))

	mib, seconds := measure()
	if got := request(1, http.MethodGet, "s0.test", "/passwd", ""); !strings.HasPrefix(got, "200") {
		b.Fatalf("a stack answers %s", got)
	}
	b.ReportMetric((mib-emptyMiB)*1024/float64(*sleepers), "KiB/stack")
	b.ReportMetric(seconds/emptySeconds, "×empty")
	b.ReportMetric(100*seconds/window.Seconds(), "%core")
}

// BenchmarkSleepRate compares the requests a second of a stack with the key and one without, in turns.
func BenchmarkSleepRate(b *testing.B) {
	s := newSwarm(b, 1, images.Nginx)
	for i, idle := range []string{"never", "1h"} {
		s.deploy(b, fmt.Sprint("s", i), composeFile(b, fmt.Sprintf(
			"x-sleep: %s\nservices:\n  web: {image: %q, ports: ['1808%d:80'], x-web: 's%[3]d.test:80,http'}\n",
			idle, images.Nginx, i)))
	}
	rate := func(i int, port string) float64 {
		out, err := lab.Command("wrk", nil, "-t1", "-c64", "-d2", "-H", fmt.Sprintf("Host: s%d.test", i),
			"http://127.0.0.1:"+port)
		if err != nil || strings.Contains(out, "Non-2xx") {
			b.Fatalf("wrk: %v\n%s", err, out)
		}
		return lab.Number(b, `Requests/sec: *([\d.]+)`, out)
	}

	var sites, ports []float64
	for b.Loop() {
		sites = append(sites, rate(1, lab.HTTPPort)/rate(0, lab.HTTPPort))
		ports = append(ports, rate(1, "18081")/rate(0, "18080"))
	}
	b.ReportMetric(lab.Median(sites), "×site")
	b.ReportMetric(lab.Median(ports), "×port")
}
