package sim

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const managers = 3

// simulation is a whole swarm, whose managers are in this process.
type simulation struct {
	*testing.T
	options
	unreliable *unreliable
	nodes      *process
	managers   []*manager
	services   []service
	report     *report
	past       []*audit // of earlier lives
	// expectedTerm is the term in Raft after only those elections that the scenario has caused.
	expectedTerm int
}

// stop ends everything that still runs, and reports errors.
func (s *simulation) stop() {
	s.nodes.stop()
	for _, m := range s.managers {
		if err := m.kill(); err != nil {
			s.Errorf("%s ended with: %v", m.id, err)
		}
	}
}

// leader returns the life of the manager that considers itself the leader, or nil.
func (s *simulation) leader() *life {
	for _, m := range s.managers {
		if l := m.alive(); l != nil && l.IsLeader() {
			return l
		}
	}
	return nil
}

// leading waits for a leader, and returns it.
func (s *simulation) leading() (l *life) {
	s.Helper()
	s.until("a leader", func() error {
		l = s.leader()
		if l == nil {
			return errors.New("no manager leads")
		}
		return nil
	})
	return l
}

// propose changes the store through the leader. If the leader is lost meanwhile, the change may have been made or not,
// so it is no error if an object to be created exists.
func (s *simulation) propose(ops ...state.Op) {
	s.Helper()
	open := false
	s.until("propose", func() error {
		err := s.tryPropose(ops...)
		if open && errors.Is(err, state.ErrExists) {
			return nil
		}
		open = open || err != nil
		return err
	})
}

func (s *simulation) tryPropose(ops ...state.Op) error {
	l := s.leader()
	if l == nil {
		return errors.New("no leader")
	}
	ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
	defer cancel()
	_, err := l.Propose(ctx, state.Batch{Ops: ops, Time: time.Now()})
	return err
}

// change updates a service like a user, to the given spec version.
func (s *simulation) change(id string, version uint64, f func(*swarm.ServiceSpec)) {
	s.Helper()
	s.until("update service", func() error {
		l := s.leader()
		if l == nil {
			return errors.New("no leader")
		}
		old := l.Store().View().Service(id)
		if old.SpecVersion == version {
			return nil // a leader that was lost meanwhile has made the change
		}
		next := old.Clone()
		f(&next.Spec)
		next.SpecVersion = version
		next.PreviousSpec, next.UpdateStatus = &old.Spec, nil
		return s.tryPropose(
			state.Op{Action: state.Update, Object: next, Expected: old.Modified, SpecChange: true},
			state.Op{Action: state.Create, Object: revision(next)},
		)
	})
}

func revision(s *state.Service) *state.Revision {
	return &state.Revision{ServiceID: s.ID, SpecVersion: s.SpecVersion, Spec: s.Spec.TaskTemplate,
		Endpoint: s.Spec.EndpointSpec}
}

// nodesReady waits until this number of workers are ready and have a session with the leader.
func (s *simulation) nodesReady(n int) {
	s.Helper()
	s.until(fmt.Sprintf("%d nodes ready", n), func() error {
		l := s.leader()
		if l == nil {
			return errors.New("no leader")
		}
		ready := 0
		for _, node := range l.Store().View().Nodes() {
			if node.Role == swarm.NodeRoleWorker && node.Status.State == swarm.NodeStateReady {
				ready++
			}
		}
		_, addr := l.Leader()
		sessions := s.nodes.look().Sessions[addr]
		if ready < n || sessions < n {
			return fmt.Errorf("%d nodes are ready, %d have a session", ready, sessions)
		}
		return nil
	})
}

// lazy is an error whose text is computed only when it is read: most errors in until are never read.
type lazy func() string

// Error implements error.
func (l lazy) Error() string { return l() }

// until calls try until it returns nil, or patience is over.
func (s *simulation) until(what string, try func() error) {
	s.Helper()
	for deadline := time.Now().Add(s.patience); ; time.Sleep(5 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.Logf("until then:\n%s", s.report.table())
			s.Fatalf("%s: %v", what, err)
		}
	}
}
