package netstack

import (
	"io"
	"net"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// If the server has closed first, the task may use its port again at once, and the stack must accept that SYN.
func TestEgressLeavesNoTimeWait(t *testing.T) {
	n, task, _, out := egressWorld(t)
	server, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	out.tcp = server.Addr().String()

	c, err := task.dial(t.Context(), "203.0.113.9:80")
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := server.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(accepted, "bye")
	_ = accepted.Close()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(c); string(got) != "bye" || err != nil {
		t.Errorf("the task read %q, %v", got, err)
	}
	_ = c.Close()

	run := n.proxy.live.Load()
	polltest.Until(t, "the connection has ended", func() bool { return run.admitted.Load() == 0 })
	for _, ep := range run.ip.RegisteredEndpoints() {
		if ep, ok := ep.(*tcp.Endpoint); ok && ep.EndpointState() == tcp.StateTimeWait {
			t.Errorf("the stack keeps %v in TIME_WAIT", ep.TransportEndpointInfo.ID)
		}
	}
}
