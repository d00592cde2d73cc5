package swarmtest

import (
	"strings"
	"testing"
	"time"
)

// A worker that follows a new leader gets a small part of what it gets after its own restart.
func TestNewLeaderSendsOnlyChanges(t *testing.T) {
	Run(t, Size{Managers: 3, Workers: 1}, func(s *Swarm) {
		web := Service("web", 40)
		web.Labels["padding"] = strings.Repeat("x", 4<<10) // so that tasks outweigh the TLS handshakes
		s.Deploy("shop", web)
		worker := s.Workers[0]
		costOfRestarting := func(n *Node) int {
			before := worker.Received()
			n.Kill()
			n.Start()
			s.Pass(10 * time.Second)
			s.Must(s.AllFollow())
			return worker.Received() - before
		}
		resumed, fresh := costOfRestarting(s.Leader()), costOfRestarting(worker)
		if resumed > fresh/3 {
			s.Errorf("a resumed session took %d bytes, and a fresh one %d", resumed, fresh)
		}
	})
}
