package traffic

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var benchFor = flag.Duration("for", 8*time.Second, "BenchmarkSites: how long each proxy is measured in a round")

const sitesMethod = `
Everything runs on one node. The backend is nginx with one worker, which returns a short text. For meshswarm's site, the
backend runs as a task. Caddy and nginx run directly on the host, in front of the same backend on the host. Traefik and
Caddy also run the way a swarm needs them: as services with a published port, in front of the task.

All proxies use the same ECDSA certificate, and reuse their connections to the backend. wrk keeps 64 connections busy
with HTTP/1.1 over TLS, on the same cores. h2load does the same for the p99, which leaves out the first two seconds with
their handshakes. The CPU time is the proxy's own. For a service, it includes the agent, which carries the service's
packets. The proxies take turns, and the results are medians of %d rounds of %v.

` + "`make bench-sites`" + ` writes this section.

| Proxy | Requests per second | meshswarm's rate, as a multiple | p99, ms | CPU time per request, µs |
|---|---|---|---|---|
`

// Configurations of the back end and the proxies. DIR stands for their directory.
const (
	nginxFile = `daemon off; worker_processes %s; pid /tmp/bench-%s.pid; error_log stderr;
events { worker_connections 4096; }
http { access_log off; keepalive_requests 1000000; %s }
`
	nginxBack = `server {
  listen 8080; location / { default_type text/plain; return 200 "hello\n"; }
  location ~ /file$ { root DIR; try_files /file =404; }
}`
	nginxProxy = `upstream back { server 127.0.0.1:8080; keepalive 200; keepalive_requests 1000000; }
server {
  listen 8347 ssl; ssl_certificate DIR/cert.pem; ssl_certificate_key DIR/cert.pem; ssl_protocols TLSv1.3;
  location / {
    proxy_pass http://back; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host;
    proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;
  }
}`
	caddyFile = `{
	admin off
	auto_https off
}
:%d {
	tls DIR/cert.pem DIR/cert.pem
	reverse_proxy %s:8080 {
		transport http {
			keepalive_idle_conns_per_host 200
		}
	}
}
`
	traefikFile = `
tls: {stores: {default: {defaultCertificate: {certFile: DIR/cert.pem, keyFile: DIR/cert.pem}}}}
http:
  routers: {web: {rule: "Host(` + "`localhost`" + `)", service: web, tls: {}}}
  services: {web: {loadBalancer: {servers: [{url: "http://1.web:8080"}]}}}
`
)

var peerFiles = map[string]string{
	"back.conf":       fmt.Sprintf(nginxFile, "1", "back", nginxBack),
	"proxy.conf":      fmt.Sprintf(nginxFile, "auto", "proxy", nginxProxy),
	"Caddyfile":       fmt.Sprintf(caddyFile, 443, "1.web"),
	"Caddyfile.local": fmt.Sprintf(caddyFile, 8346, "127.0.0.1"),
	"Caddyfile.away":  fmt.Sprintf(caddyFile, 8348, lab.MachineAddr(2)),
	"traefik.yaml":    traefikFile,
	"file":            strings.Repeat("x", burstSize),
}

// BenchmarkSites compares sites with other proxies, and measures their memory. `make bench-sites` runs it.
func BenchmarkSites(b *testing.B) {
	skiptest.Program(b, "wrk", "wrk")
	skiptest.Program(b, "h2load", "nghttp2-client")
	l, dir := lab.New(b, 1, 1), peerDirectory(b)
	l.UseWebPorts(b)
	l.On(b, 1, "network", "create", "app")
	l.On(b, 1, "secret", "create", "cert", filepath.Join(dir, "cert.pem"))
	create := []string{"service", "create", lab.Unwatched, "--network", "app", "--stop-grace-period", "0s",
		"--mount", fmt.Sprintf("type=bind,source=%s,target=%[1]s", dir), "--env", "HOME=/tmp"}
	l.On(b, 1, append(create, "--name", "web", "--entrypoint", "/usr/sbin/nginx", images.Nginx,
		"-c", dir+"/back.conf")...)
	memory := sitesMemory(b, l)
	l.On(b, 1, "service", "update", "--web-add", "localhost:8080,cert=cert", "web")
	service := func(name string, port int, args ...string) *proxy {
		l.On(b, 1, slices.Concat(create,
			[]string{"--name", name, "--publish", fmt.Sprint(port, ":443"), images.Tools, dir + "/" + name}, args)...)
		p := newProxy(b, version(dir, name)+" as a service", port, l.Agents(b)...)
		id := l.OnEngine(b, "ps", "--quiet", "--filter", l.SwarmFilter(b),
			"--filter", "label=com.docker.swarm.service.name="+name)
		pid := l.OnEngine(b, "inspect", "--format", "{{.State.Pid}}", strings.TrimSpace(id))
		p.pids = append(p.pids, int(lab.Number(b, `(\d+)`, pid)))
		return p
	}
	onHost(b, dir, "nginx", "-c", dir+"/back.conf")
	nginx := onHost(b, dir, "nginx", "-c", dir+"/proxy.conf")
	proxies := []*proxy{
		newProxy(b, "meshswarm", 8343, l.Agents(b)...),
		newProxy(b, version(dir, "caddy")+" on the host", 8346,
			onHost(b, dir, "caddy", "run", "--config", dir+"/Caddyfile.local")),
		newProxy(b, version(dir, "nginx")+" on the host", 8347),
		service("traefik", 8344, "--entrypoints.web.address=:443", "--providers.file.filename="+dir+"/traefik.yaml",
			"--global.checknewversion=false"),
		service("caddy", 8345, "run", "--config", dir+"/Caddyfile"),
	}
	proxies[2].pids = lab.Children(nginx)
	for b.Loop() {
		for _, p := range proxies {
			p.measure(b)
		}
	}
	reportProxies(b, proxies, memory)
}

func reportProxies(b *testing.B, proxies []*proxy, memory string) {
	own, hostCaddy := proxies[0], proxies[1]
	times := func(p *proxy) float64 {
		var ratios []float64
		for round, rate := range p.rate {
			ratios = append(ratios, own.rate[round]/rate)
		}
		return lab.Median(ratios)
	}
	if min(times(proxies[3]), times(proxies[4])) < 1 {
		b.Error("a site must answer more requests than each service")
	}
	if lab.Median(own.p99) > lab.Median(hostCaddy.p99) {
		b.Error("the p99 of a site must not exceed that of Caddy on the host")
	}
	table := fmt.Sprintf(sitesMethod, len(own.rate), *benchFor)
	for _, p := range proxies {
		rate := fmt.Sprintf("%.0f | %.2f", lab.Median(p.rate), times(p))
		if p == hostCaddy { // BenchmarkSitesAgainstCaddy has this figure
			rate = "| [see above](#sites-compared-with-caddy)"
		}
		table += fmt.Sprintf("| %s | %s | %.1f | %.0f |\n", p.name, rate, lab.Median(p.p99), lab.Median(p.cpu))
	}
	putResults(b, "Sites compared with other proxies", table+memory)
}

// onHost runs a program of peerDirectory until the end of the benchmark, and returns its process ID.
func onHost(b *testing.B, dir, name string, args ...string) int {
	cmd := exec.Command(filepath.Join(dir, name), args...)
	cmd.Env = []string{"HOME=" + dir}
	runUntilCleanup(b, cmd)
	return cmd.Process.Pid
}

// version returns the name and the version of a program of peerDirectory.
func version(dir, name string) string {
	flag, title := "version", strings.ToUpper(name[:1])+name[1:]
	if name == "nginx" {
		flag, title = "-v", name
	}
	out, _ := lab.Command(filepath.Join(dir, name), nil, flag)
	return title + " " + regexp.MustCompile(`\d+(\.\d+)+`).FindString(out)
}

// newProxy waits until a proxy answers at a port.
func newProxy(b *testing.B, name string, port int, pids ...int) *proxy {
	p := &proxy{name: name, url: fmt.Sprintf("https://localhost:%d/", port), pids: pids}
	awaitSite(b, p.url)
	return p
}

// proxy is one of the compared proxies, with the results of each round.
type proxy struct {
	name, url string
	// pids are the processes whose time counts.
	pids           []int
	rate, p99, cpu []float64
}

func (p *proxy) measure(b *testing.B) {
	before := p.processorTime(b)
	out, err := lab.Command("wrk", nil, "--threads", "1", "--connections", "64", "--timeout", "20s",
		"--duration", benchSeconds(), p.url)
	if err != nil || strings.Contains(out, "Non-2xx") || strings.Contains(out, "Socket errors") {
		b.Fatalf("%s: %v\n%s", p.name, err, out)
	}
	p.rate = append(p.rate, lab.Number(b, `Requests/sec: +([0-9.]+)`, out))
	p.cpu = append(p.cpu, (p.processorTime(b)-before)*1e6/lab.Number(b, `(\d+) requests in`, out))
	p.p99 = append(p.p99, p.establishedP99(b))
}

// establishedP99 returns the 99th percentile in ms of requests on connections that are already open. wrk cannot leave
// its start out, and counts each request that is slow then as many.
func (p *proxy) establishedP99(b *testing.B) float64 {
	file := filepath.Join(b.TempDir(), "requests")
	out, err := lab.Command("h2load", nil, "--h1", "--clients", "64", "--warm-up-time", "2",
		"--duration", benchSeconds(), "--log-file", file, p.url)
	log, _ := os.ReadFile(file)
	if err != nil || !strings.Contains(out, " 0 failed") {
		b.Fatalf("%s: %v\n%s", p.name, err, out)
	}
	var times []float64
	for line := range strings.Lines(string(log)) {
		var began, status, microseconds float64
		if _, err := fmt.Sscan(line, &began, &status, &microseconds); err != nil {
			b.Fatalf("%q: %v", line, err)
		}
		times = append(times, microseconds/1000)
	}
	slices.Sort(times)
	return times[len(times)*99/100]
}

// processorTime returns how many seconds the proxy's processes have computed.
func (p *proxy) processorTime(b *testing.B) (sum float64) {
	for _, pid := range p.pids {
		var t unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|2), &t); err != nil { // as clock_getcpuclockid(3) has it
			b.Fatal(err)
		}
		sum += time.Duration(t.Nano()).Seconds()
	}
	return sum
}

// sitesMemory measures the agent without sites and with 1,000 that have certificates, and have each had a request.
func sitesMemory(b *testing.B, l *lab.Lab) string {
	agent := fmt.Sprintf("/proc/%d/status", l.Agents(b)[0])
	without := lab.ProcKiB(b, agent, "RssAnon:")
	var sites []string
	for i := range 1000 {
		sites = append(sites, fmt.Sprintf("site%d.test:8080", i))
	}
	l.On(b, 1, "service", "update", "--label-add", "meshswarm.web="+strings.Join(sites, " "), "web")
	for i := range sites {
		awaitSite(b, fmt.Sprintf("https://site%d.test:%s/", i, lab.HTTPSPort))
	}
	text := fmt.Sprintf("\nThe manager's agent uses %.1f MiB of anonymous memory without sites, and %.1f MiB right "+
		"after 1,000 sites have each\nreceived a certificate and a request.", float64(without)/1024,
		float64(lab.ProcKiB(b, agent, "RssAnon:"))/1024)
	var late bool
	lab.Eventually(b, 3*time.Minute, "1,000 sites in 20 MiB", func() error {
		with := lab.ProcKiB(b, agent, "RssAnon:")
		if with-without > 20<<10 {
			late = true
			return fmt.Errorf("they take %d KiB", with-without)
		}
		if late {
			text += fmt.Sprintf(" Once it has released its garbage, it uses %.1f MiB.", float64(with)/1024)
		}
		return nil
	})
	l.On(b, 1, "service", "update", "--label-rm", "meshswarm.web", "web")
	return text + "\n"
}

func awaitSite(b *testing.B, url string) {
	client := &http.Client{Transport: lab.SiteTransport(1, &tls.Config{InsecureSkipVerify: true}, false)}
	defer client.CloseIdleConnections()
	lab.Eventually(b, 5*time.Minute, url, func() error {
		resp, err := client.Get(url)
		if err == nil && resp.Body.Close() == nil && resp.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", resp.StatusCode)
		} else if err == nil && resp.TLS != nil &&
			resp.TLS.PeerCertificates[0].VerifyHostname("temporary.invalid") == nil {
			return fmt.Errorf("%s has no certificate yet", url)
		}
		return err
	})
}

// peerDirectory returns a directory with the binaries of the proxies, their configurations, and a certificate.
func peerDirectory(b *testing.B) string {
	dir := b.TempDir()
	write := func(name string, data []byte, err error) {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o755)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	for _, name := range []string{"traefik", "caddy", "nginx"} {
		path, err := exec.LookPath(name)
		if err != nil {
			skiptest.Lacks(b, "%s on the PATH (`make bench-sites` installs it)", name)
		}
		data, err := os.ReadFile(path)
		write(name, data, err)
	}
	for name, text := range peerFiles {
		write(name, []byte(strings.ReplaceAll(text, "DIR", dir)), nil)
	}
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	private, _ := x509.MarshalPKCS8PrivateKey(key)
	own := &x509.Certificate{
		DNSNames: []string{"localhost"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	cert, err := x509.CreateCertificate(rand.Reader, own, own, key.Public(), key)
	write("cert.pem", append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), err)
	return dir
}
