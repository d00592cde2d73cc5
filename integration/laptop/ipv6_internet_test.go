package laptop

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path"
	"runtime"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The internet of TestIPv6Only consists of mocks in the laptop's network namespace, from which no route leads out. Its
// NAT64 does not translate: the mocks have the translated addresses themselves.
const (
	ipv6Router  = "2001:db8:1::fe"
	ipv6Host    = "2001:db8:2::80"
	ipv4Host    = "198.51.100.80"
	nat64Prefix = "2001:db8:64::"
	// The name servers of node1 and node2.
	plainDNS, dns64 = "2001:db8:2::53", "2001:db8:2::64"
)

// guardedMocks are addresses that a machine reaches, and its tasks must not.
var guardedMocks = []string{
	"fd00:ec2::254", "fd20:ce::254", mapped("169.254.169.254"), mapped("169.254.170.2"), mapped("127.0.0.1"),
}

// zone has the IPv4 address of each name, and its IPv6 address if it has one.
var zone = map[string]struct{ v4, v6 string }{
	"example.com.":      {ipv4Host, ipv6Host},
	"both.example.org.": {ipv4Host, ipv6Host},
	"old.example.org.":  {v4: ipv4Host},
	"ipv4only.arpa.":    {v4: "192.0.0.170"},
}

// mapped returns the address that NAT64 translates to an IPv4 address.
func mapped(v4 string) string { return netip.MustParseAddr(nat64Prefix + v4).String() }

// moveToIPv6 takes IPv4 from the servers, gives them the addresses 2001:db8:1::N, and starts their internet.
func moveToIPv6(t *testing.T, s *lab.Hosts) {
	t.Helper()
	script := "ip addr add " + ipv6Router + "/64 dev switch nodad"
	for _, addr := range append([]string{ipv6Host, mapped(ipv4Host), plainDNS, dns64}, guardedMocks...) {
		script += "; ip addr add " + addr + " dev lo nodad"
	}
	s.Laptop.Root(t, script)
	certificate := serveRegistry(t, s)
	serveHosts(t, s)
	for i, nameServer := range []string{plainDNS, dns64} {
		h, addr := s.Servers[i], fmt.Sprint("2001:db8:1::", i+1)
		serveDNS(t, s, nameServer)
		h.Root(t, `ip -4 addr flush eth0
			ip addr add `+addr+`/64 dev eth0 nodad; ip route add default via `+ipv6Router+`
			echo 80 >/proc/sys/net/ipv4/ip_unprivileged_port_start
			rm -f /etc/resolv.conf; echo nameserver `+nameServer+` >/etc/resolv.conf
			mkdir -p /etc/ssl/certs; echo '`+certificate+`' >/etc/ssl/certs/ca-certificates.crt`)
		s.Laptop.Must(t, fmt.Sprintf("sed -i 's/^%s,/&%s,/' .ssh/known_hosts", h.Name, addr))
	}
}

// open returns a socket in the laptop's network, which is closed when the test ends.
func open[T interface{ Close() error }](t *testing.T, s *lab.Hosts, listen func() (T, error)) T {
	t.Helper()
	socket, err := lab.OpenSocket(s.Machines, 0, listen)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	return socket
}

func listenTCP(t *testing.T, s *lab.Hosts, addr string) net.Listener {
	return open(t, s, func() (net.Listener, error) { return net.Listen("tcp6", addr) })
}

func listenUDP(t *testing.T, s *lab.Hosts, host, port string) net.PacketConn {
	return open(t, s, func() (net.PacketConn, error) { return net.ListenPacket("udp6", net.JoinHostPort(host, port)) })
}

// serveHosts answers HTTP at all addresses with the address that was reached, and echoes datagrams at port 7.
func serveHosts(t *testing.T, s *lab.Hosts) {
	go http.Serve(listenTCP(t, s, "[::]:80"), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "reached", r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).IP)
	}))
	for _, host := range []string{ipv6Host, mapped(ipv4Host)} {
		echo := listenUDP(t, s, host, "7")
		go func() {
			datagram := make([]byte, 1500)
			for {
				n, from, err := echo.ReadFrom(datagram)
				if err != nil {
					return
				}
				_, _ = echo.WriteTo(datagram[:n], from)
			}
		}()
	}
}

// serveDNS serves the zone at an address. At dns64, names without an IPv6 address get a translated one.
func serveDNS(t *testing.T, s *lab.Hosts, at string) {
	answer := func(w dns.ResponseWriter, req *dns.Msg) {
		question, reply := req.Question[0], new(dns.Msg).SetReply(req)
		reply.RecursionAvailable = true
		header := dns.RR_Header{Name: question.Name, Rrtype: question.Qtype, Class: dns.ClassINET}
		addrs, known := zone[question.Name]
		if known && addrs.v6 == "" && at == dns64 {
			addrs.v6 = mapped(addrs.v4)
		}
		switch {
		case !known:
			reply.Rcode = dns.RcodeNameError
		case question.Qtype == dns.TypeA:
			reply.Answer = []dns.RR{&dns.A{Hdr: header, A: net.ParseIP(addrs.v4)}}
		case question.Qtype == dns.TypeAAAA && addrs.v6 != "":
			reply.Answer = []dns.RR{&dns.AAAA{Hdr: header, AAAA: net.ParseIP(addrs.v6)}}
		}
		_ = w.WriteMsg(reply)
	}
	go dns.ActivateAndServe(nil, listenUDP(t, s, at, "53"), dns.HandlerFunc(answer))
}

// serveRegistry serves the probe's image as example.com/probe:1, and returns the registry's certificate.
func serveRegistry(t *testing.T, s *lab.Hosts) string {
	t.Helper()
	file, err := (&images.Builder{Dir: "bin/images"}).File(images.Probe)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	layer, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	blobs := map[string][]byte{}
	store := func(mediaType string, data []byte) ocispec.Descriptor {
		d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
		blobs[d.Digest.String()] = data
		return d
	}
	manifest := ocispec.Manifest{MediaType: ocispec.MediaTypeImageManifest,
		SchemaVersion: 2,
		Layers:        []ocispec.Descriptor{store(ocispec.MediaTypeImageLayer, layer)}}
	config, _ := json.Marshal(ocispec.Image{
		OS: "linux", Architecture: runtime.GOARCH,
		RootFS: ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{manifest.Layers[0].Digest}},
	})
	manifest.Config = store(ocispec.MediaTypeImageConfig, config)
	blobs["1"], _ = json.Marshal(manifest)
	store(manifest.MediaType, blobs["1"])

	registry := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/manifests/") {
			w.Header().Set("Content-Type", manifest.MediaType)
		}
		blob := blobs[path.Base(r.URL.Path)]
		w.Header().Set("Docker-Content-Digest", digest.FromBytes(blob).String())
		w.Header().Set("Content-Length", fmt.Sprint(len(blob)))
		_, _ = w.Write(blob)
	}))
	registry.Listener.Close()
	registry.Listener = listenTCP(t, s, "["+ipv6Host+"]:443")
	registry.StartTLS()
	t.Cleanup(registry.Close)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: registry.Certificate().Raw}))
}
