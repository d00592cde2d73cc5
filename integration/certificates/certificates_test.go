package certificates

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var kills = flag.Int("kills", 1, "how many leaders TestCertificates kills in the middle of an order")

const (
	shop   = "shop.example.org"
	worker = 4
	// renewalLoad is in requests a second. It is low, because all requests end at the worker, and other labs may leave
	// that node only a tenth of a processor.
	renewalLoad = 40
)

// swarm has three managers and a worker, which runs the only task.
type swarm struct {
	*lab.Lab
	ca      *acmetest.CA
	webhook *lab.Receiver
	zones   *zonetest.Cloudflare
}

func TestCertificates(t *testing.T) {
	s := &swarm{Lab: lab.NewOwn(t, 4, 3, images.Site)}
	s.DetectFailures(t)
	s.zones = zonetest.NewCloudflare(t, "example.org")
	s.ca, s.webhook = s.UseCA(t, acmetest.Options{Zones: s.zones.Addr}), s.Watch(t, time.Second)
	s.point(shop, 1, 2, 3, worker)
	s.deploy(t, shop, "node.role == worker")
	first := s.await(t, shop, 1, 2, 3, worker)
	s.wantOrders(t, 1)

	s.On(t, 1, "stack", "rm", "shop")
	lab.Eventually(t, time.Minute, "the stack is deployed again", func() error {
		file := s.composeFile(t, shop, "node.role == worker")
		_, err := s.Run("-H", s.Socket(1), "deploy", "--detach", "-c", file, "shop")
		return err
	})
	if again := s.await(t, shop, 1, 2, 3, worker); !again.Equal(first) {
		t.Error("the stack has another certificate after it was removed and deployed")
	}
	s.wantOrders(t, 1)

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"seen", s.seen}, {"wildcard", s.wildcard}, {"killed leader", s.killedLeader}, {"refusals", s.refusals},
		{"no quorum", s.noQuorum}, {"restored", s.restored},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
	s.renewal(t)
}

func (s *swarm) point(host string, nodes ...int) {
	var addrs []string
	for _, i := range nodes {
		addrs = append(addrs, lab.Addr(i))
	}
	s.ca.Point(host, addrs...)
}

func (s *swarm) composeFile(t testing.TB, host, constraint string) string {
	file := filepath.Join(t.TempDir(), "compose.yaml")
	text := fmt.Sprintf("services:\n  app:\n    image: %s\n    stop_grace_period: 0s\n    x-web: %s:8080\n"+
		"    deploy: {placement: {constraints: [%s]}}\n", images.Site, host, constraint)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func (s *swarm) deploy(t testing.TB, host, constraint string) {
	s.On(t, 1, "deploy", "--detach", "-c", s.composeFile(t, host, constraint), "shop")
}

func (s *swarm) wantOrders(t testing.TB, n int) {
	t.Helper()
	if got := s.ca.Orders(); got != n {
		t.Errorf("the CA has %d orders, want %d", got, n)
	}
}

// visit gets a site through a node, from an address that the task must see, and returns the site's certificate.
func (s *swarm) visit(host string, node int) (*x509.Certificate, error) {
	const from = "127.0.0.99"
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	client := http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: s.ca.Roots}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, net.JoinHostPort(lab.Addr(node), lab.HTTPSPort))
		},
	}}
	resp, err := client.Get("https://" + host + "/who")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); !strings.Contains(string(body), " "+from+" https") {
		return nil, fmt.Errorf("%s: %s", resp.Status, body)
	}
	return resp.TLS.PeerCertificates[0], nil
}

// await waits until a site answers at nodes.
func (s *swarm) await(t testing.TB, host string, nodes ...int) (cert *x509.Certificate) {
	t.Helper()
	for _, i := range nodes {
		lab.Eventually(t, time.Minute, fmt.Sprintf("https://%s at node%d", host, i), func() (err error) {
			cert, err = s.visit(host, i)
			return err
		})
	}
	return cert
}

// shows waits until the output of a command has texts.
func (s *swarm) shows(t *testing.T, command string, texts ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, command, func() error {
		out, _ := s.Run(append([]string{"-H", s.Socket(1)}, strings.Fields(command)...)...)
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				return fmt.Errorf("no %q in:\n%s", text, out)
			}
		}
		return nil
	})
}

// seen: users see the certificate, and nobody sees a key.
func (s *swarm) seen(t *testing.T) {
	end := s.await(t, shop, 1).NotAfter
	s.shows(t, "web ls", "https://shop.example.org:8343 shop_app Pebble Intermediate CA",
		end.Local().Format(time.DateOnly)+" ready")
	own := api.New(lab.Connect(t, s.Socket(2)))
	get := func(path string) []byte {
		body, err := own.Open(t.Context(), api.Request{Method: http.MethodGet, Path: path}, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer body.Close()
		text, _ := io.ReadAll(body)
		return text
	}
	metric := fmt.Sprintf("meshswarm_certificate_expiry_timestamp_seconds{host=%q} %d\n", shop, end.Unix())
	lab.Eventually(t, time.Minute, "the metric", func() error {
		if !bytes.Contains(get(api.RouteMetrics.Path), []byte(metric)) {
			return fmt.Errorf("no %s", metric)
		}
		return nil
	})
	noKey := func(where string, text []byte) {
		// The second is the beginning of a key's PEM in JSON.
		if bytes.Contains(text, []byte("BEGIN PRIVATE KEY")) ||
			bytes.Contains(text, []byte("LS0tLS1CRUdJTiBQUklWQVRF")) {
			t.Errorf("%s has a key", where)
		}
	}
	for _, path := range []string{"/swarm", "/info", "/services", api.RouteSites.Path, api.RouteStats.Path} {
		noKey(path, get(path))
	}
	for i := 1; i <= s.Nodes; i++ {
		_ = filepath.WalkDir(filepath.Dir(s.Data(i)), func(path string, d fs.DirEntry, _ error) error {
			if d != nil && slices.Contains([]string{"certificates", "engine", "sandboxes"}, d.Name()) {
				return fs.SkipDir // the node's own key, and what tasks have
			} else if d != nil && d.Type().IsRegular() {
				text, _ := os.ReadFile(path)
				noKey(path, text)
			}
			return nil
		})
	}
}

// wildcard: the site is refused without a credential, explained while the provider refuses it, and then served.
func (s *swarm) wildcard(t *testing.T) {
	const host = "*.apps.example.org"
	add := "service update --detach --web-add " + host + ":8080 shop_app"
	s.shows(t, add, "a wildcard needs a DNS credential", "swarm update --dns-provider")
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, s.zones.Secret, 0o600); err != nil {
		t.Fatal(err)
	}
	s.On(t, 1, "secret", "create", "dns", file)
	s.On(t, 1, "swarm", "update", "--dns-provider", s.zones.Setting("dns"))
	s.zones.Fail(http.StatusForbidden)
	s.On(t, 1, strings.Fields(add)...)
	s.shows(t, "status", "site "+host+" has no certificate: DNS-01 has failed: the token is not accepted",
		"meshswarm web retry '"+host+"'")
	s.zones.Fail(0)
	s.shows(t, "web retry "+host)
	s.await(t, "any.apps.example.org", 1, worker)
	s.shows(t, "web ls", "https://"+host+":8343 shop_app Pebble")
	s.On(t, 1, "service", "update", "--detach", "--web-rm", host, "shop_app")
	s.On(t, 1, "swarm", "update", "--dns-provider", "")
}

// killDuring kills the leader when the CA has acted on a request of the order for a host, which begin causes. It
// returns when the other nodes serve the host, with the number of the dead one.
func (s *swarm) killDuring(t testing.TB, round int, host string, begin func()) (leader int) {
	stages := []string{acmetest.PathNewOrder, acmetest.PathAuthorization, acmetest.PathChallenge, acmetest.PathFinalize,
		acmetest.PathCertificate}
	orders, leader := s.ca.Orders(), s.Leader(t, 1)
	others := slices.DeleteFunc([]int{1, 2, 3, worker}[:s.Nodes], func(i int) bool { return i == leader })
	s.point(host, others...)
	arrived := s.ca.Stall(stages[round%len(stages)], true)
	begin()
	select {
	case <-arrived:
	case <-time.After(time.Minute):
		t.Fatal("the order does not get so far")
	}
	s.Control(t, "kill", fmt.Sprint("node", leader))
	s.await(t, host, others...)
	s.wantOrders(t, orders+1)
	return leader
}

// killedLeader: the next leader completes the order.
func (s *swarm) killedLeader(t *testing.T) {
	for round := range *kills {
		host := fmt.Sprintf("kill%d.example.org", round)
		leader := s.killDuring(t, round, host, func() {
			s.On(t, 1, "service", "update", "--detach", "--web-add", host+":8080", "shop_app")
		})
		s.Control(t, "start", fmt.Sprint("node", leader))
		s.await(t, host, leader)
	}
}

func (s *swarm) refusals(t *testing.T) {
	const elsewhere = "elsewhere.example.org"
	ln, err := net.Listen("tcp", "127.0.0.77:"+lab.HTTPPort)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() { _ = http.Serve(ln, http.NotFoundHandler()) }()
	s.ca.Point(elsewhere, "127.0.0.77")
	s.On(t, 1, "service", "update", "--detach", "--web-add", elsewhere+":8080", "--web-add", acmetest.Blocked+":8080",
		"shop_app")
	s.shows(t, "status", "error: site blocked.example.org has no certificate: the CA refuses: Order included an",
		"site elsewhere.example.org has no certificate: the name points elsewhere, or its port 443",
		"Non-200 status code", "meshswarm web retry "+elsewhere)
	s.shows(t, "web ls", elsewhere+":8343 shop_app failed the name points elsewhere")
	s.webhook.Await(t, "ops", "begun site "+elsewhere+" has no certificate: the name points elsewhere")

	s.point(elsewhere, worker)
	s.On(t, 1, "web", "retry", elsewhere)
	s.await(t, elsewhere, worker)

	const limited = "limited.example.org"
	s.ca.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != acmetest.PathNewOrder {
			return false
		}
		w.Header().Set("Retry-After", "3600")
		http.Error(w, "too many", http.StatusTooManyRequests)
		return true
	})
	defer s.ca.Intercept(nil)
	s.On(t, 1, "service", "update", "--detach", "--web-add", limited+":8080", "--web-rm", acmetest.Blocked, "shop_app")
	s.shows(t, "status", "site "+limited+" has no certificate: the CA's rate limit is reached", "too many")
	s.shows(t, "web retry "+limited, "the CA has asked for no attempt before")
	s.On(t, 1, "service", "update", "--detach", "--web-rm", limited, "--web-rm", elsewhere, "shop_app")
}

// noQuorum: a site answers while one node with the keys runs, also after all of them were killed.
func (s *swarm) noQuorum(t *testing.T) {
	s.Control(t, "kill", "node1", "node2")
	s.await(t, shop, 3, worker)
	s.Control(t, "kill", "node3")
	s.Control(t, "start", "node2")
	s.await(t, shop, 2, worker)
	s.Control(t, "start", "node1", "node3")

	s.awaitKeys(t, worker, false)
	s.shows(t, "node update --label-add meshswarm.web.keys=true node4", "node4")
	s.awaitKeys(t, worker, true)
}

// awaitKeys waits until a node has keys on its disk, or none. The file is sealed; one key and chain have over 1 KiB.
func (s *swarm) awaitKeys(t *testing.T, node int, want bool) {
	t.Helper()
	lab.Eventually(t, time.Minute, fmt.Sprintf("keys on node%d: %v", node, want), func() error {
		info, err := os.Stat(filepath.Join(s.Data(node), "site-keys"))
		if err == nil && info.Size() > 1<<10 != want {
			err = fmt.Errorf("its file has %d bytes", info.Size())
		}
		return err
	})
}

// restored: a worker with the keys serves without any manager. A manager from a backup has the same certificate
// without an order, and the nodes that are no holders any more delete their keys.
func (s *swarm) restored(t *testing.T) {
	first, orders := s.await(t, shop, worker), s.ca.Orders()
	key, backup := filepath.Join(s.Dir, "backup.key"), filepath.Join(s.Dir, "swarm.backup")
	if err := os.WriteFile(key, []byte("correct horse battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.On(t, 1, "backup", "--passphrase-file", key, backup)
	s.Control(t, "kill", "node1", "node2", "node3")
	lab.ExpectProblem(t, health.CodeNodeDown, "node1") // the restored node has a new identity
	s.await(t, shop, worker)

	if err := os.RemoveAll(s.Data(1)); err != nil {
		t.Fatal(err)
	}
	if out, err := s.Run("restore", "--data-dir", s.Data(1), "--passphrase-file", key, backup); err != nil {
		t.Fatal(err, out)
	}
	s.Control(t, "start", "node1")
	// The former managers return as workers. Together they would be a quorum, and could continue the old swarm.
	for _, i := range []int{2, 3} {
		s.Control(t, "start", fmt.Sprint("node", i))
		s.awaitKeys(t, i, false)
	}
	s.shows(t, "node update --label-rm meshswarm.web.keys node4", "node4")
	for i := s.Nodes; i >= 1; i-- {
		s.awaitKeys(t, i, i == 1)
	}
	if !s.await(t, shop, 1, 2, 3, worker).Equal(first) {
		t.Error("the restored swarm has another certificate")
	}
	s.wantOrders(t, orders)
}

// renewal: no request fails while a certificate is replaced. The CA asks for that as soon as possible, which is after a
// third of its lifetime.
func (s *swarm) renewal(t *testing.T) {
	for _, i := range []int{2, 3} { // three holders, as before the restore
		s.On(t, 1, "node", "update", "--label-add", "meshswarm.web.keys=true", fmt.Sprint("node", i))
		s.awaitKeys(t, i, true)
	}
	s.ca = s.UseCA(t, acmetest.Options{Lifetime: 45 * time.Second})
	lab.ExpectProblem(t, health.CodeCertificate) // the new CA cannot resolve the older names
	s.ca.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, acmetest.PathRenewalInfo) {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"suggestedWindow":{"start":"2020-01-01T00:00:00Z","end":"2020-01-02T00:00:00Z"}}`)
		return true
	})
	const host = "renewed.example.org"
	s.point(host, 1, 2, 3, worker)
	s.On(t, 1, "service", "update", "--detach", "--web-add", host+":8080", "shop_app")
	first := s.await(t, host, 1, 2, 3, worker)
	stop := s.LoadSiteWith(t, &tls.Config{RootCAs: s.ca.Roots}, renewalLoad, host, "/who")
	for i := 1; i <= s.Nodes; i++ {
		lab.Eventually(t, time.Minute, "the next certificate", func() error {
			cert, err := s.visit(host, i)
			if err == nil && cert.Equal(first) {
				err = fmt.Errorf("node%d has the first", i)
			}
			return err
		})
	}
	s.webhook.None(t, "ops", "begun site "+host)
	if r := stop(); r.Failed > 0 || !s.ca.Replaced(first) {
		t.Errorf("%d of %d requests failed, or the order names no certificate:\n%s", r.Failed, r.Sent,
			strings.Join(r.Errors, "\n"))
	}
}

// BenchmarkDeployToHTTPS measures the time from `deploy` of a new stack until three nodes answer with a valid
// certificate of one order. With a leader that is killed, at another step of the order each time, the three are those
// that are left of four.
func BenchmarkDeployToHTTPS(b *testing.B) {
	for _, name := range []string{"steady", "killed"} {
		b.Run(name, func(b *testing.B) {
			nodes, constraint := 3, "node.role == manager"
			if name == "killed" {
				nodes, constraint = 4, "node.role == worker"
			}
			s := &swarm{Lab: lab.New(b, nodes, 3)}
			s.ca = s.UseCA(b, acmetest.Options{})
			var times []float64
			for b.Loop() {
				round, began, dead := len(times), time.Now(), 0
				host := fmt.Sprintf("shop%d.example.org", round)
				deploy := func() {
					file := s.composeFile(b, host, constraint)
					began = time.Now()
					s.On(b, 1, "deploy", "--detach", "-c", file, fmt.Sprint("shop", round))
				}
				if name == "killed" {
					dead = s.killDuring(b, round, host, deploy)
				} else {
					s.point(host, 1, 2, 3)
					deploy()
					s.await(b, host, 1, 2, 3)
				}
				times = append(times, time.Since(began).Seconds())
				s.wantOrders(b, len(times))
				if dead != 0 {
					s.Control(b, "start", fmt.Sprint("node", dead))
					s.await(b, host, dead)
				}
			}
			b.ReportMetric(lab.Median(times), "median-s")
			b.ReportMetric(slices.Max(times), "max-s")
		})
	}
}
