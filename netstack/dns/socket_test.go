package dns

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// Queries that arrive at once, from two clients and with noise between them, each get their own reply.
func TestBatch(t *testing.T) {
	t.Parallel()
	addr := serve(t, testView{front: true})
	const each = 3 * batchSize
	names := []string{"web.", "six."}
	conns := make([]net.Conn, len(names))
	missing := make([]map[uint16]bool, len(names))
	for i := range names {
		c, err := net.Dial("udp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns[i], missing[i] = c, map[uint16]bool{}
		for id := range uint16(each) {
			missing[i][id] = true
		}
	}
	b := make([]byte, maxQuery)
	for deadline := time.Now().Add(time.Minute); len(missing[0])+len(missing[1]) > 0; {
		if time.Now().After(deadline) {
			t.Fatalf("no reply to %d and %d of %d queries", len(missing[0]), len(missing[1]), each)
		}
		for id := range uint16(each) {
			for i, c := range conns {
				if !missing[i][id] {
					continue
				}
				q := new(dns.Msg).SetQuestion(names[i], dns.TypeANY)
				q.Id = id
				packet, err := q.Pack()
				if err != nil {
					t.Fatal(err)
				}
				for _, p := range [][]byte{packet, packet[:3], {}} {
					if _, err := c.Write(p); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		for i, c := range conns {
			for {
				if err := c.SetReadDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
					t.Fatal(err)
				}
				n, err := c.Read(b)
				if errors.Is(err, os.ErrDeadlineExceeded) {
					break
				}
				if err != nil {
					t.Fatal(err)
				}
				var m dns.Msg
				if err := m.Unpack(b[:n]); err != nil {
					t.Fatal(err)
				}
				if len(m.Answer) != 1 || m.Answer[0].Header().Name != names[i] {
					t.Fatalf("the client that queried %s got %v", names[i], &m)
				}
				delete(missing[i], m.Id)
			}
		}
	}
}
