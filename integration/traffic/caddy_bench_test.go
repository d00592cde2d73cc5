package traffic

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const caddyMethod = `
Two nodes run in network namespaces that a bridge connects. The first has the site, Caddy and the clients. The backend
is nginx with one worker, which returns a short text: a task for the site, and a process of the same host for Caddy. In
the last row it is on the second host, so the site encrypts that traffic, and Caddy does not. The clients are wrk, and
h2load for HTTP/2. The fallback is a site whose task has NET_ADMIN, and so is reached through the node's stack. The
proxies take turns, and the results are medians of %d rounds of %v, with the range of the rounds.

` + "`make bench-sites`" + ` writes this section.

| HTTPS | Requests per second | As a multiple of %s | Goal | The fallback, as that multiple |
|---|---|---|---|---|
`

// caddyRow is a load, with the rates of each round.
type caddyRow struct {
	name string
	goal float64
	rate func(b *testing.B, m *lab.Machines, url string) float64
	// urls are those of the site, Caddy, and perhaps the fallback.
	urls  []string
	rates [3][]float64
}

// BenchmarkSitesAgainstCaddy has the loads for which sites have a goal. `make bench-sites` runs it.
func BenchmarkSitesAgainstCaddy(b *testing.B) {
	skiptest.Program(b, "wrk", "wrk")
	skiptest.Program(b, "h2load", "nghttp2-client")
	m, dir := lab.NewMachines(b, 2), peerDirectory(b)
	startSites(m, dir)
	for i := 1; i <= 2; i++ {
		onMachine(b, m, i, dir, "nginx", "-c", dir+"/back.conf")
	}
	onMachine(b, m, 1, dir, "caddy", "run", "--config", dir+"/Caddyfile.local")
	onMachine(b, m, 1, dir, "caddy", "run", "--config", dir+"/Caddyfile.away")
	near := []string{"https://localhost/near", "https://localhost:8346/near", "https://localhost/slow"}
	away := []string{"https://localhost/away", "https://localhost:8348/away"}
	for _, url := range slices.Concat(near, away) {
		awaitOnMachine(b, m, url)
	}
	rows := []*caddyRow{
		{name: "HTTP/2, 16 connections with 4 streams each", goal: 1.5, rate: h2loadRate, urls: near},
		{name: "HTTP/1.1, 64 connections", goal: 1.3, rate: wrkRate(64), urls: near},
		{name: "HTTP/1.1, one client", goal: 1.35, rate: wrkRate(1), urls: near},
		{name: "HTTP/1.1, 64 connections, task on another node", goal: 0.8, rate: wrkRate(64), urls: away},
	}
	for b.Loop() {
		for _, r := range rows {
			for i, url := range r.urls {
				r.rates[i] = append(r.rates[i], r.rate(b, m, url))
			}
		}
	}
	table := fmt.Sprintf(caddyMethod, len(rows[0].rates[0]), *benchFor, version(dir, "caddy"))
	for _, r := range rows {
		table += r.judge(b)
	}
	putResults(b, "Sites compared with Caddy", table)
}

// judge returns the row's line, and fails the benchmark if it misses its goal.
func (r *caddyRow) judge(b *testing.B) string {
	times := func(rates []float64) (median float64, text string) {
		var ratios []float64
		for round, rate := range rates {
			ratios = append(ratios, rate/r.rates[1][round])
		}
		if len(ratios) == 0 {
			return 0, ""
		}
		median = lab.Median(ratios)
		return median, fmt.Sprintf("%.2f (%.2f to %.2f)", median, slices.Min(ratios), slices.Max(ratios))
	}
	own, ownText := times(r.rates[0])
	_, fallbackText := times(r.rates[2])
	if own < r.goal {
		b.Errorf("%s: %.2f times Caddy, and the goal is %v", r.name, own, r.goal)
	}
	return fmt.Sprintf("| %s | %.0f | %s | %v | %s |\n", r.name, lab.Median(r.rates[0]), ownText, r.goal, fallbackText)
}

func putResults(b *testing.B, section, text string) {
	fmt.Println(text)
	if *lab.ResultsFile != "" {
		if err := lab.PutSection(*lab.ResultsFile, section, text); err != nil {
			b.Fatal(err)
		}
	}
}

// startSites starts a swarm of two machines, with a site for each way to a task.
func startSites(m *lab.Machines, dir string) {
	m.Swarm(1)
	nginxSite(m, dir, "near", "--constraint=node.hostname==node1")
	nginxSite(m, dir, "slow", "--constraint=node.hostname==node1", "--cap-add=NET_ADMIN")
	nginxSite(m, dir, "away", "--constraint=node.hostname==node2")
}

// nginxSite creates a service with the backend of peerDirectory, at https://localhost/NAME.
func nginxSite(m *lab.Machines, dir, name string, flags ...string) {
	if m.On(1, "secret", "ls", "--quiet") == "" {
		m.On(1, "secret", "create", "cert", filepath.Join(dir, "cert.pem"))
	}
	m.On(1, slices.Concat([]string{"service", "create", lab.Unwatched, "--name", name, "--stop-grace-period", "0s",
		"--no-resolve-image", "--mount", fmt.Sprintf("type=bind,source=%s,target=%[1]s", dir),
		"--web", "localhost/" + name + ":8080,cert=cert", "--entrypoint", "/usr/sbin/nginx"},
		flags, []string{images.Nginx, "-c", dir + "/back.conf"})...)
}

func inMachine(m *lab.Machines, i int, command ...string) []string {
	return append([]string{fmt.Sprintf("--net=/run/netns/%s-%d", m.Tag, i)}, command...)
}

// onMachine is onHost in the network of a machine.
func onMachine(b *testing.B, m *lab.Machines, i int, dir, name string, args ...string) {
	cmd := exec.Command("nsenter", append(inMachine(m, i, filepath.Join(dir, name)), args...)...)
	cmd.Env = []string{"HOME=" + dir, "PATH=" + os.Getenv("PATH")}
	runUntilCleanup(b, cmd)
}

// runUntilCleanup gives a program its own session, as the node and its tasks have: Linux shares the processors by
// session. The program also ends if the benchmark is interrupted.
func runUntilCleanup(b *testing.B, cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // the signal comes when this thread ends
		started <- cmd.Start()
		_ = cmd.Wait()
	}()
	if err := <-started; err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		<-ended
	})
}

func awaitOnMachine(b *testing.B, m *lab.Machines, url string) {
	transport := machineTransport(m)
	defer transport.CloseIdleConnections()
	lab.Eventually(b, 3*time.Minute, url, func() error {
		_, err := lab.FetchWith(transport, url, 10*time.Second)
		return err
	})
}

func benchSeconds() string { return fmt.Sprint(int(benchFor.Seconds())) }

func wrkRate(connections int) func(*testing.B, *lab.Machines, string) float64 {
	return func(b *testing.B, m *lab.Machines, url string) float64 {
		out, err := lab.Command("nsenter", nil, inMachine(m, 1, "wrk", "--threads", "1", "--timeout", "20s",
			"--connections", fmt.Sprint(connections), "--duration", benchSeconds(), url)...)
		if err != nil || strings.Contains(out, "Non-2xx") || strings.Contains(out, "Socket errors") {
			b.Fatalf("%s: %v\n%s", url, err, out)
		}
		return lab.Number(b, `Requests/sec: +([0-9.]+)`, out)
	}
}

func h2loadRate(b *testing.B, m *lab.Machines, url string) float64 {
	out, err := lab.Command("nsenter", nil, inMachine(m, 1, "h2load", "--clients", "16",
		"--max-concurrent-streams", "4", "--duration", benchSeconds(), url)...)
	if err != nil || !strings.Contains(out, "protocol: h2") || !strings.Contains(out, " 0 failed") {
		b.Fatalf("%s: %v\n%s", url, err, out)
	}
	return lab.Number(b, `([0-9.]+) req/s`, out)
}
