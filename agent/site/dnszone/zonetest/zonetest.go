// Package zonetest has DNS providers on loopback, for tests: a real Knot, and a stand-in for Cloudflare's API.
package zonetest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Key is the TSIG secret of Knot, and the token of the stand-in.
const Key = "VGhpcyBrZXkgaXMgb25seSBmb3IgdGVzdHMuLi4u"

// A Server is a DNS provider that runs until its test ends.
type Server struct {
	// Addr is where it answers queries, over TCP.
	Addr string
	// Secret is the content of the secret with the credential.
	Secret []byte

	provider string
	update   func(rr dns.RR, remove bool) error
}

// Setting returns the value of --dns-provider and of state.LabelDNSProvider, given the name of the secret.
func (s *Server) Setting(secret string) string { return s.provider + ":" + secret }

// Add adds records as a user would. They are lines of a zone file, with absolute names.
func (s *Server) Add(t testing.TB, lines ...string) { t.Helper(); s.change(t, lines, false) }

// Remove is the reverse of Add.
func (s *Server) Remove(t testing.TB, lines ...string) { t.Helper(); s.change(t, lines, true) }

func (s *Server) change(t testing.TB, lines []string, remove bool) {
	t.Helper()
	for _, line := range lines {
		rr, err := dns.NewRR(line)
		if err == nil {
			err = s.update(rr, remove)
		}
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
}

// Query returns the sorted values with which the server answers queries for some types, such as "A".
func (s *Server) Query(t testing.TB, name string, types ...string) (values []string) {
	t.Helper()
	for _, rr := range s.Answer(t, name, types...) {
		values = append(values, strings.Trim(valueOf(rr), `"`))
	}
	slices.Sort(values)
	return values
}

// Answer is like Query, and returns whole records.
func (s *Server) Answer(t testing.TB, name string, types ...string) (all []dns.RR) {
	t.Helper()
	for _, kind := range types {
		answer, _, err := client().Exchange(new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.StringToType[kind]), s.Addr)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, answer.Answer...)
	}
	return all
}

func valueOf(rr dns.RR) string { return strings.TrimPrefix(rr.String(), rr.Header().String()) }

func client() *dns.Client {
	return &dns.Client{Net: "tcp", Timeout: 30 * time.Second, TsigSecret: map[string]string{"swarm.": Key}}
}

func listen(t testing.TB) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

// listenBelowEphemeral finds a free port for another program. Between the listener's end and that program's start, the
// kernel could give an ephemeral port to any connection.
func listenBelowEphemeral(t testing.TB) (ln net.Listener) {
	t.Helper()
	const first, count = 20000, 10000
	var err error
	for _, offset := range rand.Perm(count) {
		if ln, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", first+offset)); err == nil {
			return ln
		}
	}
	t.Fatal(err)
	return nil
}

// knotKey is what `keymgr -t swarm` prints.
const knotKey = "# hmac-sha256:swarm:" + Key + "\nkey:\n  - id: swarm\n    algorithm: hmac-sha256\n    secret: " + Key +
	"\n"

const knotConfig = knotKey + `server:
  rundir: %[1]s
  listen: %[2]s
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
  tcp-io-timeout: 0
control:
  listen: %[1]s/s
log:
  - target: stderr
    any: warning
database:
  storage: %[1]s
acl:
  - id: swarm
    key: swarm
    action: update
template:
  - id: default
    storage: %[1]s
    file: zone
    acl: swarm
    zonefile-sync: -1
    journal-content: none
zone:
`

const knotZone = "$TTL 60\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A 127.0.0.1\n"

// NewKnot starts Knot as the only server of some zones, of which none contains another.
func NewKnot(t testing.TB, zones ...string) *Server {
	t.Helper()
	program := "/usr/sbin/knotd" // not every account has it in its PATH
	if _, err := os.Stat(program); err != nil {
		program = skiptest.Program(t, "knotd", "knot")
	}
	dir, err := os.MkdirTemp("", "knot") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	ln := listenBelowEphemeral(t)
	s := &Server{Addr: ln.Addr().String(), provider: ln.Addr().String(), Secret: []byte(knotKey)}
	s.update = func(rr dns.RR, remove bool) error { return updateKnot(s.Addr, zones, rr, remove) }
	var config strings.Builder
	config.WriteString(fmt.Sprintf(knotConfig, dir, strings.Replace(s.Addr, ":", "@", 1)))
	for _, zone := range zones {
		config.WriteString("  - domain: " + zone + "\n")
	}
	for name, text := range map[string]string{"knot.conf": config.String(), "zone": knotZone} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(program, "--config", filepath.Join(dir, "knot.conf"))
	cmd.Stderr = t.Output()
	_ = ln.Close()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Signal(syscall.SIGKILL); _ = cmd.Wait() })
	for _, zone := range zones {
		for end := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			answer, _, err := client().Exchange(new(dns.Msg).SetQuestion(dns.Fqdn(zone), dns.TypeSOA), s.Addr)
			if err == nil && answer.Authoritative {
				break
			} else if time.Now().After(end) {
				t.Fatalf("Knot does not serve %s: %v", zone, err)
			}
		}
	}
	return s
}

func zoneOf(zones []string, name string) (found string) {
	for _, zone := range zones {
		if dns.IsSubDomain(dns.Fqdn(zone), dns.Fqdn(name)) && len(zone) > len(found) {
			found = zone
		}
	}
	return found
}

func updateKnot(addr string, zones []string, rr dns.RR, remove bool) error {
	m := new(dns.Msg).SetUpdate(dns.Fqdn(zoneOf(zones, rr.Header().Name)))
	if remove {
		m.Remove([]dns.RR{rr})
	} else {
		m.Insert([]dns.RR{rr})
	}
	answer, _, err := client().Exchange(m.SetTsig("swarm.", dns.HmacSHA256, 300, time.Now().Unix()), addr)
	if err == nil && answer.Rcode != dns.RcodeSuccess {
		return fmt.Errorf("the update has failed: %s", dns.RcodeToString[answer.Rcode])
	}
	return err
}
