// Package acmetest runs an ACME server (Pebble) and its name server in the test's process, on loopback addresses. The
// server resolves names nowhere else, so it validates only at the addresses that a test has pointed them at.
package acmetest

import (
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/miekg/dns"
)

// The beginnings of Pebble's paths, for Intercept.
const (
	PathNewAccount    = "/sign-me-up"
	PathNewOrder      = "/order-plz"
	PathOrder         = "/my-order/"
	PathAuthorization = "/authZ/"
	PathChallenge     = "/chalZ/"
	PathFinalize      = "/finalize-order/"
	PathCertificate   = "/certZ/"
	PathRenewalInfo   = "/draft-ietf-acme-ari-03/renewalInfo/"
)

// Blocked is a name that the CA's policy refuses.
const Blocked = "blocked.example.org"

// Options describe a CA.
type Options struct {
	// HTTPPort and TLSPort are where it validates, instead of 80 and 443.
	HTTPPort, TLSPort int
	// Lifetime is that of its certificates; 0 means 90 days.
	Lifetime time.Duration
	// BindingID and BindingKey (base64url) are the binding that accounts need, if they are set.
	BindingID, BindingKey string
	// Zones is the TCP address of the name server that has the TXT records for DNS-01.
	Zones string
}

// CA is an ACME server. Its methods are safe for concurrent use.
type CA struct {
	Directory string
	// ServerPEM is the certificate that clients of Directory must trust.
	ServerPEM []byte
	// Roots verifies the certificates that the CA issues. RootPEM is the same for other programs.
	Roots   *x509.CertPool
	RootPEM []byte

	zones     string
	pebble    http.Handler
	store     *db.MemoryStore
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]

	mu     sync.Mutex
	addrs  map[string][]string
	orders int
}

// predictable turns off Pebble's random delays, rejected nonces and reused authorizations.
var predictable = sync.OnceFunc(func() {
	for name, value := range map[string]string{"VA_NOSLEEP": "1", "WFE_NONCEREJECT": "0", "AUTHZREUSE": "0"} {
		_ = os.Setenv("PEBBLE_"+name, value)
	}
})

// New starts a CA, until the test ends. Pebble leaves one goroutine behind: va.VAImpl.processTasks.
func New(t testing.TB, o Options) *CA {
	t.Helper()
	predictable()
	c := &CA{zones: o.Zones, Roots: x509.NewCertPool(), store: db.NewMemoryStore(), addrs: map[string][]string{}}
	err := c.store.AddBlockedDomain(Blocked)
	if err == nil && o.BindingID != "" {
		err = c.store.AddExternalAccountKeyByID(o.BindingID, o.BindingKey)
	}
	if err != nil {
		t.Fatal(err)
	}
	quiet := log.New(io.Discard, "", 0)
	profiles := map[string]ca.Profile{"default": {ValidityPeriod: uint64(o.Lifetime.Seconds())}}
	signer := ca.New(quiet, c.store, "", "ecdsa", 0, 1, profiles)
	validator := va.New(quiet, o.HTTPPort, o.TLSPort, true, c.serveNames(t), c.store)
	front := wfe.New(quiet, c.store, validator, signer, []string{"pebble.test"}, true, o.BindingID != "", 0, 0)
	c.pebble = front.Handler()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := c.intercept.Load(); f == nil || !(*f)(w, r) {
			c.serve(w, r)
		}
	}))
	server.Config.ErrorLog = quiet
	server.StartTLS()
	t.Cleanup(server.Close)
	c.Directory = server.URL + wfe.DirectoryPath
	c.ServerPEM = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	c.Roots.AddCert(signer.GetRootCert(0).Cert)
	c.RootPEM = signer.GetRootCert(0).PEM()
	return c
}

func (c *CA) serve(w http.ResponseWriter, r *http.Request) {
	c.pebble.ServeHTTP(w, r)
	if r.URL.Path == PathNewOrder && w.Header().Get("Location") != "" {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.orders++
	}
}

// serveNames starts the name server, and returns its address.
func (c *CA) serveNames(t testing.TB) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	started := make(chan struct{})
	server := &dns.Server{Listener: ln, Handler: dns.HandlerFunc(c.answer)}
	server.NotifyStartedFunc = func() { close(started) }
	go func() { _ = server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = server.Shutdown() })
	return ln.Addr().String()
}

func (c *CA) answer(w dns.ResponseWriter, query *dns.Msg) {
	reply, q := new(dns.Msg).SetReply(query), query.Question[0]
	if q.Qtype == dns.TypeTXT && c.zones != "" {
		reply.Answer = c.texts(q.Name)
	}
	host := strings.TrimSuffix(q.Name, ".")
	c.mu.Lock()
	if addrs := c.addrs[host]; q.Qtype == dns.TypeA && len(addrs) > 0 {
		header := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
		reply.Answer = []dns.RR{&dns.A{Hdr: header, A: net.ParseIP(addrs[0])}}
		c.addrs[host] = append(addrs[1:len(addrs):len(addrs)], addrs[0])
	}
	c.mu.Unlock()
	_ = w.WriteMsg(reply)
}

// texts returns the TXT records of a name, or of its alias.
func (c *CA) texts(name string) []dns.RR {
	client := dns.Client{Net: "tcp", Timeout: time.Minute}
	answer, _, err := client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeTXT), c.zones)
	if err != nil || len(answer.Answer) == 0 {
		return nil
	}
	if alias, ok := answer.Answer[0].(*dns.CNAME); ok {
		return c.texts(alias.Target)
	}
	return answer.Answer
}

// Point has a name resolve to IPv4 addresses, in turn. The CA validates each challenge three times.
func (c *CA) Point(host string, addrs ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addrs[host] = addrs
}

// Orders returns how many orders the CA has accepted.
func (c *CA) Orders() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.orders
}

// Intercept has f see each request first. If f returns true, it has answered. nil ends that.
func (c *CA) Intercept(f func(http.ResponseWriter, *http.Request) bool) {
	if f == nil {
		c.intercept.Store(nil)
	} else {
		c.intercept.Store(&f)
	}
}

// Stall has the next request whose path begins with prefix hang until its client goes away: before the CA acts on it,
// or if acted is set, after that. The result is closed when the request hangs.
func (c *CA) Stall(prefix string, acted bool) <-chan struct{} {
	arrived := make(chan struct{})
	var taken atomic.Bool
	c.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, prefix) || taken.Swap(true) {
			return false
		}
		if acted {
			c.serve(httptest.NewRecorder(), r)
		}
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice the end of the connection
		close(arrived)
		<-r.Context().Done()
		return true
	})
	return arrived
}

// Replaced reports whether an order has named a certificate as the one that it replaces (RFC 9773).
func (c *CA) Replaced(leaf *x509.Certificate) bool {
	order, err := c.store.GetOrderByIssuedSerial(hex.EncodeToString(leaf.SerialNumber.Bytes()))
	if err != nil {
		return false
	}
	order.RLock()
	defer order.RUnlock()
	return order.IsReplaced
}
