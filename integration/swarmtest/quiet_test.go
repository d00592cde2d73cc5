package swarmtest

import (
	"fmt"
	"testing"
	"time"
)

// sentDuring returns how many bytes the machines send each other while f runs, with those of TLS but not of TCP.
func (s *Swarm) sentDuring(f func()) (bytes int) {
	s.network.change(func() { bytes -= s.network.carried })
	f()
	s.network.change(func() { bytes += s.network.carried })
	return bytes
}

// Three managers send little while they are idle, and a change costs the same in a large swarm as in an empty one.
func TestSwarmSendsLittle(t *testing.T) {
	const window = 60 // seconds
	Run(t, Size{Managers: 3}, func(s *Swarm) {
		costs := func(stack string) (idle, change int) {
			s.Pass(time.Minute)
			idle = s.sentDuring(func() { s.Pass(window * time.Second) })
			change = s.sentDuring(func() {
				s.Create(Service(stack, 1))
				s.Pass(window * time.Second)
			})
			return idle / window, change - idle
		}
		emptyIdle, emptyChange := costs("first")
		for i := range 100 {
			s.Create(Service(fmt.Sprint("web", i), 1))
		}
		s.AwaitRest()
		fullIdle, fullChange := costs("second")
		t.Logf("idle: %d and %d bytes a second; a new service: %d and %d", emptyIdle, fullIdle, emptyChange, fullChange)
		if max(emptyIdle, fullIdle) > 1800 {
			s.Errorf("the idle swarm sends %d bytes a second, and %d with 100 services", emptyIdle, fullIdle)
		}
		if fullChange > 2*emptyChange {
			s.Errorf("a new service costs %d bytes, but %d beside 100 others", emptyChange, fullChange)
		}
	})
}
