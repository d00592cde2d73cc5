package reach

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

const (
	// connectTimeout leaves time to repeat a lost SYN, and for Windows, which reports a refusal after two seconds.
	connectTimeout = 3 * time.Second
	// maxPorts keeps a service with a range of ports from turning the check into a port scan.
	maxPorts = 32
)

// outcome is how an attempt to connect has ended.
type outcome int

const (
	accepted outcome = iota
	// refused: the machine has sent a reset, or "port unreachable".
	refused
	// rejected: a firewall has sent "host unreachable" or "prohibited".
	rejected
	// dropped: nothing has come back.
	dropped
	// unsent: this computer could not try, usually because it has no route.
	unsent
)

// Winsock has its own numbers for errors, and package syscall does not name these.
const (
	winsockRefused         = syscall.Errno(10061)
	winsockHostUnreachable = syscall.Errno(10065)
)

// attempt is a port, and what connecting to it has shown.
type attempt struct {
	port
	outcome outcome
	err     error
}

// Check connects to the ports that a node needs at an address. It returns one finding for each likely cause of closed
// ports, or a single one that is ok. It takes one round trip if all ports answer, and connectTimeout at most.
func (s *Swarm) Check(ctx context.Context, n swarm.Node, at netip.Addr) []api.Finding {
	ports := s.ports(n, at)
	attempts := make([]attempt, min(len(ports), maxPorts))
	var all sync.WaitGroup
	for i := range attempts {
		all.Go(func() {
			err := connect(ctx, netip.AddrPortFrom(at, ports[i].number))
			attempts[i] = attempt{port: ports[i], outcome: outcomeOf(err), err: err}
		})
	}
	all.Wait()
	return s.explain(at, attempts, len(ports)-len(attempts))
}

func connect(ctx context.Context, to netip.AddrPort) error {
	dialer := net.Dialer{Timeout: connectTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", to.String())
	if err == nil {
		_ = conn.Close() // nothing was written
	}
	return err
}

func outcomeOf(err error) outcome {
	if err == nil {
		return accepted
	}
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return dropped
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	switch errno {
	case syscall.ECONNRESET: // a published port whose task refuses
		return accepted
	case syscall.ECONNREFUSED, winsockRefused:
		return refused
	case syscall.EHOSTUNREACH, syscall.EACCES, winsockHostUnreachable: // EACCES is IPv6's "prohibited"
		return rejected
	}
	return unsent
}
