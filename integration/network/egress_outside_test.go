package network

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// outside stands for the internet and the LAN. It is the namespace of the machines' switch, which has whole subnets as
// its own addresses, and no route to anywhere else.
type outside struct {
	mu      sync.Mutex
	queries map[string]int // by name
	hits    map[string]int // TCP connections, by the server's address and port
	rotated netip.Addr     // the last address of store.example.com
}

// outsideZone has the records of the outside, except for store.example.com, which has a new address in each reply.
var outsideZone = map[string][]string{
	"api.example.com.":    {"api.example.com. 1 A 203.0.113.1", "api.example.com. 1 AAAA 2001:db8:2::1"},
	"www.example.net.":    {"www.example.net. 1 CNAME edge.cdn.example.", "edge.cdn.example. 1 A 203.0.113.2"},
	"deb.example.net.":    {"deb.example.net. 1 A 203.0.113.3"},
	"secret.example.org.": {"secret.example.org. 1 A 203.0.113.4"},
	"shop.example.org.":   {"shop.example.org. 1 A " + machinePublic},
}

const (
	// machinePublic is the public address of the machine with the tasks.
	machinePublic = "198.51.100.2"
	// echoUDP has a UDP server at port 7000. All addresses have HTTP at ports 80 and 81, and a TCP echo at port 7000.
	echoUDP = "203.0.113.1"
)

func newOutside(t *testing.T, m *lab.Machines) *outside {
	t.Helper()
	o := &outside{queries: map[string]int{}, hits: map[string]int{}, rotated: netip.MustParseAddr("172.30.0.0")}
	ip := func(machine int, line string) {
		m.IP(append([]string{"-n", fmt.Sprint(m.Tag, "-", machine)}, strings.Fields(line)...)...)
	}
	ip(0, "link set lo up")
	ip(0, "addr add 2001:db8:1::fe/64 dev switch nodad")
	for _, subnet := range []string{"203.0.113.0/24", "172.30.0.0/16"} {
		ip(0, "route add local "+subnet+" dev lo")
	}
	ip(0, "addr add 2001:db8:2::1/128 dev lo")
	ip(0, "addr add 2001:db8:2::2/128 dev lo")
	ip(2, "addr add 2001:db8:1::2/64 dev eth0 nodad")
	ip(2, "addr add "+machinePublic+"/32 dev lo")
	ip(2, "route add default via "+lab.MachineAddr(254)+" src "+lab.MachineAddr(2))
	ip(2, "-6 route add default via 2001:db8:1::fe")

	var servers sync.WaitGroup
	t.Cleanup(servers.Wait)
	web := &http.Server{Handler: http.HandlerFunc(serveEgress)}
	t.Cleanup(func() { _ = web.Close() })
	for _, l := range []net.Listener{o.listen(t, m, 0, ":80"), o.listen(t, m, 0, ":81"), o.listen(t, m, 2, ":81")} {
		servers.Go(func() { _ = web.Serve(l) })
	}
	lines := o.listen(t, m, 0, ":7000")
	servers.Go(func() {
		for c, err := lines.Accept(); err == nil; c, err = lines.Accept() {
			go func() { _, _ = io.Copy(c, c); _ = c.Close() }()
		}
	})
	for _, at := range []string{echoUDP + ":7000", "[2001:db8:2::1]:7000"} {
		grams := listenUDP(t, m, at)
		servers.Go(func() { answerUDP(grams, func(b []byte) []byte { return b }) })
	}
	names := listenUDP(t, m, lab.MachineAddr(254)+":53")
	servers.Go(func() { answerUDP(names, o.answerDNS) })
	return o
}

// serveEgress answers each request with "hello", except for those of apt, which gets a repository.
func serveEgress(w http.ResponseWriter, r *http.Request) {
	switch {
	case strings.HasSuffix(r.URL.Path, "/Packages"):
		fmt.Fprint(w, "Package: hello\nVersion: 1\nArchitecture: all\nFilename: hello.deb\nSize: 1\n\n")
	case r.URL.Path == "/":
		fmt.Fprint(w, "hello")
	default:
		http.NotFound(w, r)
	}
}

// countingListener counts its connections in outside.hits.
type countingListener struct {
	net.Listener
	o *outside
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.o.mu.Lock()
		defer l.o.mu.Unlock()
		l.o.hits[c.LocalAddr().String()]++
	}
	return c, err
}

func (o *outside) listen(t *testing.T, m *lab.Machines, machine int, at string) net.Listener {
	t.Helper()
	l, err := lab.OpenSocket(m, machine, func() (net.Listener, error) { return net.Listen("tcp", at) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return countingListener{l, o}
}

func listenUDP(t *testing.T, m *lab.Machines, at string) net.PacketConn {
	t.Helper()
	c, err := lab.OpenSocket(m, 0, func() (net.PacketConn, error) { return net.ListenPacket("udp", at) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func answerUDP(c net.PacketConn, answer func([]byte) []byte) {
	buf := make([]byte, 4096)
	for n, from, err := c.ReadFrom(buf); err == nil; n, from, err = c.ReadFrom(buf) {
		_, _ = c.WriteTo(answer(buf[:n]), from)
	}
}

func (o *outside) answerDNS(query []byte) []byte {
	var req dns.Msg
	if req.Unpack(query) != nil || len(req.Question) != 1 {
		return nil
	}
	q, reply := req.Question[0], new(dns.Msg).SetReply(&req)
	reply.RecursionAvailable = true
	name := strings.ToLower(q.Name)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queries[name]++
	records := outsideZone[name]
	if name == "store.example.com." {
		o.rotated = o.rotated.Next()
		records = []string{name + " 1 A " + o.rotated.String()}
	}
	if records == nil {
		reply.Rcode = dns.RcodeNameError
	}
	for _, text := range records {
		if rr, _ := dns.NewRR(text); rr.Header().Rrtype == q.Qtype || rr.Header().Rrtype == dns.TypeCNAME {
			reply.Answer = append(reply.Answer, rr)
		}
	}
	packed, _ := reply.Pack()
	return packed
}

// asked returns how many queries had a name that contains a text.
func (o *outside) asked(text string) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, count := range o.queries {
		if strings.Contains(name, text) {
			n += count
		}
	}
	return n
}

// reached returns how many connections an address and port has had.
func (o *outside) reached(at string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.hits[at]
}
