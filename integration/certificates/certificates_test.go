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

	"github.com/meshswarm/meshswarm/integration/acmetest"
	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

var kills = flag.Int("kills", 1, "how many leaders TestCertificates kills in the middle of an order")

const (
	shop   = "shop.example.org"
	worker = 4
)

// swarm has three managers and a worker, which runs the only task.
type swarm struct {
	*lab.Lab
	ca      *acmetest.CA
	webhook *lab.Receiver
}

func TestCertificates(t *testing.T) {
	s := &swarm{Lab: lab.NewOwn(t, 4, 3, images.Site)}
	s.ca, s.webhook = s.UseCA(t, acmetest.Options{}), s.Watch(t, time.Second)
	s.point(shop, 1, 2, 3, worker)
	s.deploy(t, shop, "node.role == worker")
	first := s.await(t, shop, 1, 2, 3, worker)
	s.wantOrders(t, 1)

	s.On(t, 1, "stack", "rm", "shop")
	lab.Eventually(t, time.Minute, "the stack is deployed again", func() error {
		_, err := s.Run("-H", s.Socket(1), "deploy", "-c", s.composeFile(t, shop, "node.role == worker"), "shop")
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
		{"seen", s.seen}, {"killed leader", s.killedLeader}, {"refusals", s.refusals}, {"no quorum", s.noQuorum},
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
	s.On(t, 1, "deploy", "-c", s.composeFile(t, host, constraint), "shop")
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
	api := ownapi.New(lab.Connect(t, s.Socket(2)))
	get := func(path string) []byte {
		body, err := api.Open(t.Context(), http.MethodGet, path, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer body.Close()
		text, _ := io.ReadAll(body)
		return text
	}
	metric := fmt.Sprintf("meshswarm_certificate_expiry_timestamp_seconds{host=%q} %d\n", shop, end.Unix())
	lab.Eventually(t, time.Minute, "the metric", func() error {
		if !bytes.Contains(get(ownapi.PathMetrics), []byte(metric)) {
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
	for _, path := range []string{"/swarm", "/info", "/services", ownapi.PathSites, ownapi.PathStats} {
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

// killedLeader: the next leader completes the order, and does not wait for the dead node.
func (s *swarm) killedLeader(t *testing.T) {
	stages := []string{acmetest.PathChallenge, acmetest.PathFinalize, acmetest.PathCertificate, acmetest.PathOrder}
	for round := range *kills {
		host, orders, leader := fmt.Sprintf("kill%d.example.org", round), s.ca.Orders(), s.Leader(t, 1)
		others := slices.DeleteFunc([]int{1, 2, 3, worker}, func(i int) bool { return i == leader })
		s.point(host, others...)
		arrived := s.ca.Stall(stages[round%len(stages)])
		s.On(t, 1, "service", "update", "--detach", "--web-add", host+":8080", "shop_app")
		select {
		case <-arrived:
		case <-time.After(time.Minute):
			t.Fatal("the order does not get so far")
		}
		s.Control(t, "kill", fmt.Sprint("node", leader))
		s.await(t, host, others...)
		s.wantOrders(t, orders+1)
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

	before, err := os.Stat(filepath.Join(s.Data(worker), "site-keys"))
	if err != nil {
		t.Fatal(err)
	}
	s.shows(t, "node update --label-add meshswarm.web.keys=true node4", "node4")
	lab.Eventually(t, time.Minute, "the keys on the worker", func() error {
		now, err := os.Stat(filepath.Join(s.Data(worker), "site-keys"))
		if err == nil && now.Size() < before.Size()+1000 {
			err = fmt.Errorf("its file has %d bytes", now.Size())
		}
		return err
	})
	s.Control(t, "kill", "node1", "node2", "node3")
	s.await(t, shop, worker)
	s.Control(t, "start", "node1", "node2", "node3")
	s.shows(t, "node update --label-rm meshswarm.web.keys node4", "node4")
}

// renewal: no request fails while a certificate is replaced. The CA asks for that as soon as possible, which is after a
// third of its lifetime.
func (s *swarm) renewal(t *testing.T) {
	s.ca = s.UseCA(t, acmetest.Options{Lifetime: 45 * time.Second})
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
	stop := s.LoadSiteWith(t, &tls.Config{RootCAs: s.ca.Roots}, lab.Offered(), host, "/who")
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
// certificate.
func BenchmarkDeployToHTTPS(b *testing.B) {
	s := &swarm{Lab: lab.New(b, 3, 3)}
	s.ca = s.UseCA(b, acmetest.Options{})
	var times []float64
	for b.Loop() {
		host, began := fmt.Sprintf("shop%d.example.org", len(times)), time.Now()
		s.point(host, 1, 2, 3)
		s.On(b, 1, "deploy", "-c", s.composeFile(b, host, "node.role == manager"), fmt.Sprint("shop", len(times)))
		s.await(b, host, 1, 2, 3)
		times = append(times, time.Since(began).Seconds())
		s.wantOrders(b, len(times))
	}
	b.ReportMetric(lab.Median(times), "median-s")
	b.ReportMetric(slices.Max(times), "max-s")
}
