package guards

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The servers on the machines. All tasks run on node2.
const (
	database      = "10.88.0.2:5432"
	ownExporter   = "10.88.0.2:9100"
	otherExporter = "10.88.0.1:9100"
)

const prometheusPage = "https://prometheus.internal/-/ready"

// shop is a swarm of two nodes for the project in testdata/shop.
type shop struct {
	*swarm
	// postgres is a directory with the files of PostgreSQL.
	postgres string

	// visitors have public addresses: one for each family and node.
	visitors []client
	// ada is a visitor who has logged in.
	ada client
	// operator is in the office.
	operator client
}

// newShop starts the nodes with a program, and the machines' own servers. It does not deploy the project.
func newShop(t *testing.T, program string) *shop {
	t.Helper()
	oauth2Proxy, err := exec.LookPath("oauth2-proxy")
	if err != nil {
		skiptest.Lacks(t, "oauth2-proxy is not installed (scripts/tools.sh)")
	}

	s := &shop{swarm: newSwarm(t, program, 2)}
	s.load(2, images.Shell, images.Nginx, images.Postgres, images.Prometheus, images.Servers)
	if err := os.CopyFS(s.project, os.DirFS("integration/guards/testdata/shop")); err != nil {
		t.Fatal(err)
	}
	s.write(".env", "OAUTH2_PROXY="+oauth2Proxy+"\n")

	s.startExporters()
	s.startDatabase()
	t.Cleanup(s.logFailure)
	return s
}

func (s *shop) startExporters() {
	s.T.Helper()
	root := s.unpack(images.Servers)
	for machine := 1; machine <= len(s.Nodes); machine++ {
		s.serve(machine, root, "nobody", "prometheus-node-exporter", "--collector.disable-defaults",
			"--collector.netdev")
	}
}

// startDatabase runs PostgreSQL on the machine of node2, behind its firewall.
func (s *shop) startDatabase() {
	s.T.Helper()
	s.postgres = s.unpack(images.Postgres)
	s.must("cp", filepath.Join(s.project, "postgres.sh"), s.postgres)
	s.closePort(2, "5432")
	s.serve(2, s.postgres, "postgres", "sh", "/postgres.sh")

	s.await("the machine's database", func() error {
		_, err := s.askPostgres(2, lab.MachineAddr(2), "5432")
		return err
	})
	if _, err := s.Dial(s.T.Context(), 1, "tcp", database); !errors.Is(err, syscall.ECONNREFUSED) {
		s.T.Fatalf("another machine connects to the database: %v, want the firewall's refusal", err)
	}
}

// askPostgres connects from a machine, and returns the client's address as the server sees it.
func (s *shop) askPostgres(machine int, host, port string) (string, error) {
	out, err := lab.Command("nsenter", nil, s.enter(machine), "chroot", s.postgres, "/usr/bin/psql", "--no-psqlrc",
		"--host", host, "--port", port, "--username", "postgres", "-Atc", "select inet_client_addr()")
	if err != nil {
		return "", fmt.Errorf("psql to %s: %w: %s", host, err, out)
	}

	return strings.TrimSpace(out), nil
}

// open deploys the project for the first time, and waits until it serves its clients.
func (s *shop) open() {
	s.T.Helper()
	s.deploy()

	authority := x509.NewCertPool()
	s.await("the authority for sites", func() error {
		out, err := s.try("web", "ca")
		if !authority.AppendCertsFromPEM([]byte(out)) {
			return fmt.Errorf("%s: %w", out, lab.ErrOr(err))
		}
		return nil
	})

	s.operator = client{swarm: s.swarm, from: office, node: 1, authority: authority}
	for _, from := range []string{publicIPv4, publicIPv6} {
		for node := 1; node <= len(s.Nodes); node++ {
			s.visitors = append(s.visitors, client{swarm: s.swarm, from: from, node: node, authority: authority})
		}
	}

	s.await("a login", func() (err error) {
		s.ada, err = s.visitors[0].logIn()
		return err
	})
	s.awaitAll(s.honestRequests())
	s.await("Prometheus", func() error { return s.operator.expect(prometheusPage, http.StatusOK, "Ready") })
}

// requests are named functions that each send one request, and return an error unless it succeeds.
type requests map[string]func() error

// honestRequests are those of visitors that succeed in every release.
func (s *shop) honestRequests() requests {
	all := requests{
		"a page after a login": func() error { return s.ada.expect("https://crm.test/", http.StatusOK, "/ for ada") },
	}

	for _, c := range s.visitors {
		all[fmt.Sprint("a webhook from ", c)] = func() error {
			return c.expect("https://crm.test/hooks/paid", http.StatusOK, "/hooks/paid for nobody")
		}
		all[fmt.Sprint("mail from ", c)] = func() error { return c.sendMail("sales@example.org") }

		for server, ask := range s.publishedServers(c) {
			all[fmt.Sprint(server, " from ", c)] = func() error {
				_, err := ask()
				return err
			}
		}
	}
	return all
}

// publishedServers returns functions that ask a server behind a published port for the client's address.
func (s *shop) publishedServers(c client) map[string]func() (string, error) {
	servers := map[string]func() (string, error){
		"nginx":   func() (string, error) { return c.seenBy("http://shop.example.org:8081/") },
		"Node.js": func() (string, error) { return c.seenBy("http://shop.example.org:8082/") },
	}
	if c.from == publicIPv6 { // psql cannot choose its address, and over IPv6 any address gets a stand-in
		servers["PostgreSQL"] = func() (string, error) { return s.askPostgres(outside, c.nodeAddr(), "15432") }
	}

	return servers
}

func (s *shop) awaitAll(all requests) {
	s.T.Helper()
	for name, send := range all {
		s.await(name, send)
	}
}

// query returns the values of an expression in Prometheus, by the address of the exporter.
func (s *shop) query(expression string) (map[string]string, error) {
	body, err := s.operator.get("https://prometheus.internal/api/v1/query?query="+url.QueryEscape(expression),
		http.StatusOK)
	if err != nil {
		return nil, err
	}

	var response struct {
		Data struct {
			Result []struct {
				Metric struct{ Instance string }
				Value  [2]any // the time and the value
			}
		}
	}
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		return nil, err
	}

	values := map[string]string{}
	for _, sample := range response.Data.Result {
		values[sample.Metric.Instance] = fmt.Sprint(sample.Value[1])
	}
	return values, nil
}

// The results of a scrape.
const (
	up   = "1"
	down = "0"
)

// awaitScrapes waits for new scrapes: one of the other machine that succeeds, and one of the task's own with a result.
func (s *shop) awaitScrapes(own string) {
	s.T.Helper()
	recent := fmt.Sprint("up and timestamp(up) > ", time.Now().Unix()+1)

	s.await("scrapes of both machines", func() error {
		got, err := s.query(recent)
		if err == nil && (got[otherExporter] != up || got[ownExporter] != own) {
			return fmt.Errorf("up is %v, want %s for %s, and 1 for the other", got, own, ownExporter)
		}
		return err
	})
}
