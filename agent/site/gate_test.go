package site

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

// sleep closes the gates of these services, which belong to the stack of the task at 127.0.0.1, and opens all others.
func (n *node) sleep(services ...string) {
	specs := map[string]gate.Spec{}
	for _, s := range services {
		specs[s] = gate.Spec{Stack: "blog", Idle: time.Hour, Closed: true}
	}
	n.cfg.Gates.Apply(specs, map[netip.Addr]string{netip.MustParseAddr("127.0.0.1"): "blog"}, func() {})
}

// wake sends a request, and returns when that has asked for a service.
func (n *node) wake(service, url string, headers ...string) <-chan string {
	n.t.Helper()
	answer := make(chan string, 1)
	go func() { answer <- n.do("POST", url, strings.NewReader("body"), headers...) }()
	polltest.Within(n.t, patience, "the request waits", func() bool { return n.usage()[service] != "" })
	return answer
}

func TestRequestWakesItsService(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80")
	n.sleep("s")

	answer := n.wake("s", "https://a.test/?token=secret")
	if got, want := n.usage()["s"], "a request to a.test from 127.0.0.1"; got != want {
		t.Errorf("the cause is %q, want %q", got, want)
	}

	n.task("s", "t", says("t"))
	n.sleep()
	if got := <-answer; !strings.HasPrefix(got, "200 t /") || !strings.HasSuffix(got, " body") {
		t.Error(got)
	}
}

func TestFailedStartAnswers503(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80")
	n.sleep("s")

	answer := n.wake("s", "https://a.test/")
	n.sleep()
	if got := <-answer; !strings.HasPrefix(got, "503") {
		t.Error(got)
	}
}

func TestWhatTheNodeAnswersWakesNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("login", "auth.test:80")
	n.task("login", "l", login)
	n.sites("s", "a.test:80 b.test:80,auth=users c.test:80,allow=192.0.2.1 d.test:80,auth-url=https://auth.test/")
	n.sleep("s")

	for url, want := range map[string]string{
		"http://a.test/": "308", "https://b.test/": "401", "https://c.test/": "403", "https://d.test/": "302",
		"https://a.test" + challengePath + "known": "200", "https://a.test" + healthPath: "200",
	} {
		if got := n.do("GET", url, nil); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", url, got, want)
		}
	}

	n.https = n.listen(func(c net.Conn) { n.AcceptHTTPS(gatewayConn{c}) })
	n.client = n.newClient(false)
	if got := n.do("GET", "https://a.test/", nil); !strings.HasPrefix(got, "503") {
		t.Errorf("the stack's own task gets %s", got)
	}
	if usage := n.usage(); len(usage) > 0 {
		t.Errorf("the usage is %q", usage)
	}
}

func TestRequestWakesItsAuthenticationService(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("login", "auth.test:80")
	n.sites("s", "a.test:80,auth-url=https://auth.test/")
	n.task("s", "t", says("t"))
	n.sleep("login")

	answer := n.wake("login", "https://a.test/", "Cookie", "ada")
	n.task("login", "l", login)
	n.sleep()
	if got := <-answer; got != "200 t / body" {
		t.Error(got)
	}
}

// usage returns the causes of the node's clients, by service.
func (n *node) usage() map[string]string {
	causes, _ := n.cfg.Gates.Usage()
	return causes
}
