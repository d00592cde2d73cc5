package keeper

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

type leader struct{ store *state.Store }

func (l leader) Store() *state.Store { return l.store }

func (l leader) Propose(_ context.Context, b state.Batch) (uint64, error) {
	return l.store.Index() + 1, l.store.Apply(l.store.Index()+1, b)
}

func TestWhenBackupsAreMade(t *testing.T) {
	l, now, written := leader{state.New()}, time.Now(), 0
	k := Keeper{Cluster: l, Logger: slog.New(slog.DiscardHandler)}
	k.Write = func(_ state.View, _ []byte, w io.Writer) error {
		written++
		_, err := w.Write([]byte("backup"))
		return err
	}
	put := func(o state.Object) {
		op := state.Op{Action: state.Create, Object: o, Expected: o.Head().Modified}
		if op.Expected > 0 {
			op.Action = state.Update
		}
		if _, err := l.Propose(t.Context(), state.Batch{Ops: []state.Op{op}, Time: now}); err != nil {
			t.Fatal(err)
		}
	}
	set := func(change func(*state.VolumeSet)) func() {
		return func() {
			s := l.store.View().VolumeSet("set").Clone()
			change(s)
			put(s)
		}
	}
	service := func(change func(*state.Service)) func() {
		return func() {
			s := l.store.View().Service("web").Clone()
			change(s)
			put(s)
		}
	}
	fallAsleep := func(s *state.Service) {
		s.Stopped, s.Starting = now, false
		s.Sleep.Phase = state.SleepAsleep
	}
	file := []byte("key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\ndirectory=" + t.TempDir())
	put(&state.VolumeSet{ID: "set", Epoch: 1})
	for _, step := range []struct {
		name   string
		do     func()
		backup bool
		err    error
	}{
		{"it is switched on", func() { put(&state.Cluster{ID: "c", Backups: &state.Backups{Store: file}}) }, true, nil},
		{"nothing happens", func() {}, false, nil},
		{"a copy is made", set(func(s *state.VolumeSet) { s.Copies = []state.VolumeCopy{{Node: "n"}} }), false, nil},
		{"a failover", set(func(s *state.VolumeSet) { s.Epoch++ }), true, nil},
		{"a new secret", func() { put(&state.Secret{ID: "secret"}) }, true, nil},
		{"a deploy begins", func() { put(&state.Deploy{Stack: "shop", Number: 1}) }, true, nil},
		{"it ends", func() {
			d := l.store.View().Deploys("shop")[0].Clone()
			d.Outcome = state.DeploySucceeded
			put(d)
		}, true, nil},
		{"a new service", func() { put(&state.Service{ID: "web"}) }, true, nil},
		{"its stack is stopped", service(func(s *state.Service) { s.Stop(now) }), true, nil},
		{"it is started", service(func(s *state.Service) { s.Start(now, "") }), true, nil},
		{"it falls asleep", service(fallAsleep), false, nil},
		{"a day passes", func() { now = now.Add(idleEvery) }, true, nil},
		{"it is a drill", func() {
			c := l.store.View().Cluster().Clone()
			c.Spec.Labels = map[string]string{state.LabelRestored: "today"}
			put(c)
		}, false, snapshot.ErrReadOnly},
	} {
		before := written
		step.do()
		now = now.Add(lookEvery)
		k.step(t.Context(), now)
		status := l.store.View().Cluster().Backups.BackupStatus
		if (written > before) != step.backup || (now.Sub(status.Last) < time.Second) != step.backup ||
			(step.err == nil && status.Err != "") || (step.err != nil && status.Err != step.err.Error()) {
			t.Errorf("%s: %d backups, and %+v", step.name, written-before, status)
		}
	}
}
