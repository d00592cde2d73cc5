package dispatch

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/assign"
)

// A program for version 0.1 can still wait for a node and its assignments.
func TestOldNames(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	if err := n.client.Known(t.Context(), f.store.Index()); err != nil {
		t.Error(err)
	}
	if err := n.client.Settled(t.Context()); err != nil {
		t.Error(err)
	}
	for id, want := range map[string]bool{"n1": true, "unknown": false} {
		ready, heard := NodeReady(f.store.View().Node(id)), m.dispatcher.Hears(id)
		if ready != want || heard != want {
			t.Errorf("%s: ready %t, heard %t", id, ready, heard)
		}
	}
}

// The fields of version 0.1 take the place of their successors.
func TestOldNamesOfFields(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	answers := func(string, string, time.Duration) bool { return true }
	d, err := New(Config{Store: f.store, Proposer: f.proposer, Leader: f.leaderAddr, Answers: answers})
	if err != nil || !d.cfg.Acknowledges("n1", "", 0) {
		t.Errorf("Answers is not used: %v", err)
	}

	leader := func() (string, bool) { return "", true }
	outside := struct{ Outside }{}
	j, err := NewJoiner(JoinerConfig{Store: f.store, Proposer: f.proposer, Leader: leader, Outside: outside})
	if err != nil || j.cfg.ExternalCA != outside {
		t.Errorf("Outside is not used: %v", err)
	}

	cfg, set := f.startNode("n1", f.startManager("m1").lead()).client.cfg, assign.NewSet()
	cfg.NewSet, cfg.Picture = nil, func() Picture { return set }
	c, err := NewClient(cfg)
	if err != nil || c.cfg.NewSet() != set {
		t.Errorf("Picture is not used: %v", err)
	}
}
