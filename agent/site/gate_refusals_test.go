package site

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

func TestVisitorsWhoAreTurnedAwayMayRetry(t *testing.T) {
	for name, obstacle := range map[string]func(t *testing.T, n *node){
		"too many wait": func(t *testing.T, n *node) {
			for range gate.MaxWaiting {
				go n.cfg.Gates.Of("s", netip.Addr{}).Wait(t.Context())
			}
			synctest.Wait()
		},
		"the service has no memory left": func(_ *testing.T, n *node) {
			n.cfg.Budget.Charge(budget.Claim{Service: "s", Bytes: n.cfg.Budget.Size() * 7 / 8})
		},
		"the start takes too long": func(*testing.T, *node) {},
		"the agent is replaced":    func(_ *testing.T, n *node) { n.cfg.Gates.Retire() },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
				n.sites("s", "a.test:80,http")
				n.sites("guarded", "b.test:80,http,auth-url=http://a.test/")
				n.sleep("s")
				n.client.Timeout = 0
				obstacle(t, n)

				for _, c := range []struct{ method, url, body string }{
					{"GET", "http://a.test/", ""}, {"POST", "http://a.test/", "text"}, {"GET", "http://b.test/", ""},
				} {
					request, _ := http.NewRequest(c.method, c.url, strings.NewReader(c.body))
					resp, err := n.client.Do(request)
					if err != nil {
						t.Fatalf("%s %s: %v", c.method, c.url, err)
					}
					resp.Body.Close()

					if got := summary(resp, "Retry-After"); got != "503|"+retryAfter {
						t.Errorf("%s %s gets %s", c.method, c.url, got)
					}
				}
			})
		})
	}
}

const waitingPost = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 4\r\n\r\n"

func TestUploadThatIsResetStopsWaiting(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.sleep("s")

	c := n.raw(2, waitingPost+"body")
	polltest.Within(t, patience, "the request waits", func() bool { return n.handlers.Load() == 1 })

	tcpconn.Abort(c)
	polltest.Within(t, patience, "the request ends", func() bool { return n.handlers.Load() == 0 })
}

func TestUploadContinuesAfterTheWait(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.sleep("s")

	c := n.raw(2, waitingPost+"bo")
	polltest.Within(t, patience, "the request waits", func() bool {
		usage, _ := n.cfg.Gates.Usage()
		return usage["s"] != ""
	})

	n.task("s", "t", says("t"))
	n.sleep()
	io.WriteString(c, "dy")
	if got := readAnswer(t, c); got != "t / body" {
		t.Errorf("the answer is %q", got)
	}
}

func readAnswer(t *testing.T, c net.Conn) string {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	text, _ := io.ReadAll(resp.Body)
	return strings.TrimSpace(string(text))
}
