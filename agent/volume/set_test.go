package volume

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// A holder looks rarely at a lease that is being renewed, and still pauses its tasks on time.
func TestHolderWithLeaseRests(t *testing.T) {
	const failover = 5 * time.Minute
	for name, tt := range map[string]struct {
		end   func(n *Node, a state.Assignments)
		lasts time.Duration
	}{
		"the lease runs out": {func(*Node, state.Assignments) {}, failover - failover/10},
		"a user replaces the holder": {func(n *Node, a state.Assignments) {
			s := a.VolumeSets["s"]
			s.Change = &state.HolderChange{Kind: state.ChangeFailover, From: "self", To: "a", ByHand: true}
			a.VolumeSets = map[string]state.VolumeSet{"s": s}
			n.Assign(a)
		}, 0},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			d, boot := &fakeDisk{}, time.Now().Add(-time.Hour)
			var fenced atomic.Bool
			n := New(Config{
				NodeID: "self", Dir: t.TempDir(), Disk: d, Logger: slog.New(slog.DiscardHandler),
				Now: func() lease.Time { return lease.Time(time.Since(boot)) },
				Leader: func(context.Context, lease.Question) (lease.Answer, error) {
					return lease.Answer{Promised: []string{"s"}}, nil
				},
				Report: func(_ context.Context, r state.VolumeSetReport) error {
					fenced.Store(r.Status != nil && r.Status.Fenced)
					return nil
				},
				Save: func() error { return nil }, Attached: func() []string { return nil },
			})
			n.loadContacts()
			a := holding(func(_ *state.Assignments, s *state.VolumeSet) {
				s.Keepers, s.Policy = nil, state.CopyPolicy{Failover: failover}
			})
			n.Assign(a)
			n.Fence.ask(t.Context(), "", lease.Question{Epochs: map[string]uint64{"s": 1}})
			defer start(t.Context(), newSet(n, "s").run)()
			<-time.After(time.Minute + 4*time.Second)
			d.with(func() {
				if d.looks > 15 {
					t.Errorf("%s: %d looks in a minute", name, d.looks)
				}
			})

			n.Fence.ask(t.Context(), "", lease.Question{Epochs: map[string]uint64{"s": 1}})
			tt.end(n, a)
			<-time.After(tt.lasts + pauseAfter - 2*lookEvery)
			early := fenced.Load()
			<-time.After(4 * lookEvery)
			if early || !fenced.Load() {
				t.Errorf("%s: fenced too early: %t, on time: %t", name, early, fenced.Load())
			}
		})
	}
}
