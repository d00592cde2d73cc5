package network

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// awaitLookup waits until a look-up in a task has a result.
func awaitLookup(t *testing.T, l *lab.Lab, task, question, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, fmt.Sprintf("lookup %s: %s", question, want), func() error {
		if got := l.Probe(t, task, append([]string{"lookup"}, strings.Fields(question)...)...); got != want {
			return errors.New(got)
		}
		return nil
	})
}

// testNameServer runs a name server in the network red of TestNetwork. neighbor is a task in that network on the other
// node, and bVIP the address of the service b.
func testNameServer(t *testing.T, l *lab.Lab, neighbor, bVIP string) {
	l.Deploy(t, lab.Unwatched, "--name", "names", "--network", "red", "--constraint", "node.hostname==node2",
		"--dns", "127.0.0.1", images.Probe, "/probe", "nameserver")
	server := l.AnyTask(t, "names")
	vip := strings.TrimPrefix(l.Probe(t, server, "lookup", "names"), "NOERROR ")

	// It resolves names itself, for its clients, and through its own server.
	awaitLookup(t, l, server, "b", "NOERROR "+bVIP)
	awaitLookup(t, l, neighbor, "b A "+vip+":53", "NOERROR "+bVIP)
	awaitLookup(t, l, neighbor, "b A tcp:"+vip+":53", "NOERROR "+bVIP)
	awaitLookup(t, l, server, "a.inside.test TXT", `NOERROR "127.0.0.1"`)

	for _, addr := range []string{vip, addrIn(t, l, server, "red")} {
		if got := l.Probe(t, neighbor, "tcp", addr+":7000"); got != "refused" {
			t.Errorf("a neighbor's connection to the port on the server's loopback, at %s: %s", addr, got)
		}
	}

	l.Deploy(t, lab.Unwatched, "--name", "client", "--network", "red", "--constraint", "node.hostname==node1",
		"--dns", vip, images.Probe)
	client := l.AnyTask(t, "client")
	seen := fmt.Sprintf("NOERROR %q", addrIn(t, l, client, "red"))
	awaitLookup(t, l, client, "a.inside.test TXT", seen)
	awaitLookup(t, l, client, "big.inside.test TXT", seen)
}
