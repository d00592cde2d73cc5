package keeper

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

const week = 7 * 24 * time.Hour

// The store is empty, so each rehearsal fails, and is repeated after an hour, and then daily.
func TestScheduledRehearsals(t *testing.T) {
	file := []byte(snapshottest.Key + "directory=" + t.TempDir())
	bubbletest.Test(t, func(t *testing.T) {
		l, began := leader{state.New()}, time.Now()
		c := &state.Cluster{ID: "c", Backups: &state.Backups{Store: file}}
		c.Backups.Verification = state.Verification{Every: week, Due: began.Add(-time.Hour)}
		create := state.Batch{Ops: []state.Op{{Action: state.Create, Object: c}}}
		if _, err := l.Propose(t.Context(), create); err != nil {
			t.Fatal(err)
		}
		before := fingerprint(l.store.View())
		none := func(state.View) []state.BackupGap { return nil }
		go (&Verifier{ImageGaps: none, Logger: slog.New(slog.DiscardHandler)}).Run(t.Context(), l)
		var runs []time.Duration
		for range 60 {
			<-time.After(time.Hour) // on the bubble's clock
			synctest.Wait()
			runs = append(runs, l.store.View().Cluster().Backups.Verification.Last.Sub(began))
		}
		second := settleTime + repeatFirst
		want := []time.Duration{settleTime, second, second + repeatFailed, second + 2*repeatFailed}
		runs = slices.Compact(runs)
		if !slices.Equal(runs, want) {
			t.Errorf("rehearsed after %v, want %v", runs, want)
		}
		v := l.store.View().Cluster().Backups.Verification
		if !strings.Contains(v.Err, "has no backup") || v.Remedy == "" || !v.Passed.IsZero() {
			t.Errorf("recorded %+v", v)
		}
		if fingerprint(l.store.View()) != before {
			t.Error("the outcome causes a new backup")
		}
	})
}

func TestPassEndsTheFailure(t *testing.T) {
	now := time.Now()
	report := api.Rehearsal{Passed: true, Began: now.Add(-time.Minute), Parts: []api.Part{
		{Kind: api.PartVolumes, Name: "files", OnlyRead: "no database", AgeSeconds: 600},
		{Kind: api.PartVolumes, Name: "db", Database: true, OnlyRead: "memory is short", AgeSeconds: 5},
	}}
	got := afterRehearsal(state.Verification{Every: week, Err: "lost", Remedy: "upload"}, report, now)
	want := state.Verification{Every: week, Due: now.Add(week), Last: now, Passed: now, Took: time.Minute,
		Age: 10 * time.Minute, Unstarted: "volume db: memory is short", Reasons: got.Reasons}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A keeper gets a service's secrets only if a failover could give them to it, too.
func TestWhereDatabasesStart(t *testing.T) {
	for failover, want := range map[time.Duration][]string{0: {"holder"}, time.Minute: {"keeper", "holder"}} {
		ready := swarm.NodeStatus{State: swarm.NodeStateReady}
		v := state.New().View().With([]state.Object{
			&state.Node{ID: "holder", Status: ready}, &state.Node{ID: "keeper", Status: ready},
			&state.Node{ID: "other", Status: ready}, &state.Node{ID: "down"},
			&state.VolumeSet{ID: "set", Holder: "holder", Keepers: []string{"down", "keeper"},
				Policy: state.CopyPolicy{Failover: failover}},
		})
		var asked []string
		var f Verifier
		f.Start = func(_ context.Context, id string, _ verify.Database, _ verify.Fill) verify.Outcome {
			asked = append(asked, id)
			return verify.Outcome{Declined: "memory is short"}
		}
		got := f.startSomewhere(t.Context(), v, verify.Database{Set: "set"}, nil)
		if !slices.Equal(asked, want) || strings.Count(got.Declined, "memory is short") != len(want) {
			t.Errorf("failover %s: asked %v with the outcome %+v, want %v", failover, asked, got, want)
		}
	}
}

func TestDatabaseStartsWithinItsConstraints(t *testing.T) {
	ready := swarm.NodeStatus{State: swarm.NodeStateReady}
	v := state.New().View().With([]state.Object{
		&state.Node{ID: "holder", Status: ready}, &state.Node{ID: "keeper", Status: ready},
		&state.VolumeSet{ID: "set", Holder: "holder", Keepers: []string{"keeper"},
			Policy: state.CopyPolicy{Failover: time.Minute}},
	})
	d := verify.Database{Set: "set"}
	d.Task.Spec.Placement = &swarm.Placement{Constraints: []string{"node.id!=keeper"}}

	var asked []string
	var f Verifier
	f.Start = func(_ context.Context, id string, _ verify.Database, _ verify.Fill) verify.Outcome {
		asked = append(asked, id)
		return verify.Outcome{}
	}
	f.startSomewhere(t.Context(), v, d, nil)
	if want := []string{"holder"}; !slices.Equal(asked, want) {
		t.Errorf("asked %v, want %v", asked, want)
	}
}

func TestRehearsalIsDueAfterAJumpOfTheClock(t *testing.T) {
	now := time.Now()
	for ahead, want := range map[time.Duration]bool{0: true, week: false, 15 * week: true} {
		v := state.Verification{Every: week, Due: now.Add(ahead)}
		if got := isDue(&state.Cluster{Backups: &state.Backups{Verification: v}}, now); got != want {
			t.Errorf("isDue with the next rehearsal in %s = %t, want %t", ahead, got, want)
		}
	}
}

func TestRehearsalEndsWithTheTerm(t *testing.T) {
	var f Verifier
	rehearsal, cancel := context.WithCancelCause(t.Context())
	f.begin(cancel)
	if f.begin(cancel) {
		t.Error("a second rehearsal has begun, want only one at a time")
	}

	term, endTerm := context.WithCancel(t.Context())
	endTerm()
	f.Run(term, leader{state.New()})

	if err := context.Cause(rehearsal); err == nil || !strings.Contains(err.Error(), "another leader") {
		t.Errorf("after the term, the rehearsal has the error %v, want one that names the new leader", err)
	}
}
