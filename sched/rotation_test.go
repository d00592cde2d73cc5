package sched

import (
	"context"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// rotationTest is a swarm in the middle of a rotation: services a and b, and a job, have just got the new version.
type rotationTest struct{ *swarmTest }

func usesVersion(name, id string) swarm.ServiceSpec {
	return swarm.ServiceSpec{Name: name,
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
			Secrets: []*swarm.SecretReference{{SecretID: id, SecretName: "pw"}},
		}}}
}

func newRotationTest(t *testing.T) rotationTest {
	l := rotationTest{newSwarmTest(t)}
	old, next := &state.Secret{ID: "old", Successor: "new", Name: "pw"},
		&state.Secret{ID: "new"}
	old.Spec.Annotations = swarm.Annotations{Name: "pw-old",
		Labels: map[string]string{state.LabelVersionOf: "pw", "a": "b"}}
	next.Spec.Name, next.Rotation = "pw", &state.Rotation{From: "old", Services: []string{"a", "b", "job", "gone"}}
	ops := []state.Op{{Action: state.Create, Object: old}, {Action: state.Create, Object: next}}
	for _, id := range []string{"a", "b", "job"} {
		prev := usesVersion(id, "old")
		s := &state.Service{ID: id, Spec: usesVersion(id, "new"), PreviousSpec: &prev, SpecVersion: 2}
		if id == "job" {
			s.Spec.Mode.ReplicatedJob, s.JobStatus = &swarm.ReplicatedJob{}, &swarm.JobStatus{}
		}
		task := &state.Task{ID: id + "1", ServiceID: id, SpecVersion: 1, Slot: 1, DesiredState: swarm.TaskStateRunning,
			Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}
		ops = append(ops, state.Op{Action: state.Create, Object: s}, state.Op{Action: state.Create, Object: task})
	}
	l.apply(ops...)
	leader, err := New(Config{Store: l.store, Proposer: l.prop})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- leader.RunRotations(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

func (l rotationTest) updates(id string, to swarm.UpdateState) {
	l.t.Helper()
	l.change(func(v state.View) state.Object { return v.Service(id) }, func(o state.Object) {
		o.(*state.Service).UpdateStatus = &swarm.UpdateStatus{State: to,
			Message: "update " + string(to) + " due to failure of task x"}
	})
}

func (l rotationTest) eventually(what string, ok func(state.View) bool) {
	l.t.Helper()
	polltest.Until(l.t, what, func() bool { return ok(l.store.View()) })
}

func TestRotationEnds(t *testing.T) {
	l := newRotationTest(t)
	l.updates("a", swarm.UpdateStateCompleted)
	l.updates("b", swarm.UpdateStateUpdating)
	if v := l.store.View(); v.Secret("new").Rotation == nil || v.Secret("old") == nil {
		t.Error("it ended before the last update did")
	}
	l.updates("b", swarm.UpdateStateCompleted)
	l.eventually("the end", func(v state.View) bool { return v.Secret("new").Rotation == nil })
	if l.store.View().Secret("old") == nil {
		t.Error("the old version is gone, and a rollback needs it")
	}
	for _, id := range []string{"a", "b", "job"} {
		l.change(func(v state.View) state.Object { return v.Service(id) },
			func(o state.Object) { o.(*state.Service).PreviousSpec = nil })
	}
	l.eventually("removal of the old version", func(v state.View) bool { return v.Secret("old") == nil })
}

// A version that was retired without a record is remembered, until its content is valid again.
func TestRotatedContentIsRemembered(t *testing.T) {
	l := newRotationTest(t)
	name, leaked := state.ContentName{Kind: state.KindSecret, Name: "pw"}, []byte("leaked")
	l.change(func(v state.View) state.Object { return v.Secret("old") },
		func(o state.Object) { o.(*state.Secret).Spec.Data = leaked })
	l.eventually("the record", func(v state.View) bool { return v.Cluster().Rotated.Has(name, leaked) })

	l.updates("b", swarm.UpdateStatePaused)
	l.eventually("taking back", func(v state.View) bool { return v.Secret("new") == nil })
	if l.store.View().Cluster().Rotated.Has(name, leaked) {
		t.Error("the content of a reverted rotation counts as replaced")
	}
}

func TestRotationTakenBack(t *testing.T) {
	l := newRotationTest(t)
	l.apply(state.Op{Action: state.Create, Object: &state.ClusterVolume{ID: "v", Spec: state.VolumeSpec{
		Annotations:       swarm.Annotations{Name: "v"},
		ClusterVolumeSpec: volume.ClusterVolumeSpec{Secrets: []volume.Secret{{Key: "k", Secret: "new"}}},
	}}})
	l.updates("a", swarm.UpdateStateCompleted)
	l.updates("b", swarm.UpdateStatePaused)
	l.eventually("taking back", func(v state.View) bool { return v.Secret("new") == nil })
	v := l.store.View()
	if s := v.SecretByName("pw"); s == nil || s.ID != "old" || s.Successor != "" || len(s.Spec.Labels) != 1 {
		t.Errorf("the old version: %+v", s)
	}
	if _, err := v.VolumeSecrets(v.ClusterVolume("v")); err != nil {
		t.Error(err)
	}
	for _, id := range []string{"a", "b", "job"} {
		s := v.Service(id)
		if !state.Uses(&s.Spec, state.KindSecret, "old") || s.SpecVersion != 3 || v.Revision(id, 3) == nil {
			t.Errorf("service %s has version %d with %+v", id, s.SpecVersion,
				s.Spec.TaskTemplate.ContainerSpec.Secrets[0])
		}
		want := "secret pw taken back due to failure of task x"
		if id == "a" {
			want += " (service b)"
		}
		u := s.UpdateStatus
		if id != "job" && (u == nil || u.State != swarm.UpdateStateRollbackStarted || u.Message != want) {
			t.Errorf("service %s: %+v", id, u)
		}
	}
}

// A rotation that is taken back ends the hooks that it has begun, but not those that another update still needs.
func TestRotationTakenBackWithHooks(t *testing.T) {
	l := newRotationTest(t)
	for id, image := range map[string]string{"a": "older", "b": ""} {
		before := &state.Service{ID: id, Spec: usesVersion(id, "old"), SpecVersion: 1}
		before.Spec.TaskTemplate.ContainerSpec.Image = image
		l.apply(state.Op{Action: state.Create, Object: before.Revision()})
		l.change(func(v state.View) state.Object { return v.Service(id) }, func(o state.Object) {
			o.(*state.Service).PreStart = &state.PreStart{Before: 1, Task: "x", Failed: true}
		})
	}
	l.updates("b", swarm.UpdateStatePaused)
	l.eventually("taking back", func(v state.View) bool { return v.Secret("new") == nil })
	v := l.store.View()
	if a := v.Service("a"); a.PreStart == nil || *a.PreStart != (state.PreStart{Before: 1}) || a.UpdateStatus != nil ||
		a.PreviousSpec == nil {
		t.Errorf("the service with another update: hooks %+v, update %+v", a.PreStart, a.UpdateStatus)
	}
	if b := v.Service("b"); b.PreStart != nil || !inState(b, swarm.UpdateStateRollbackStarted) {
		t.Errorf("the service that was only rotated: hooks %+v, update %+v", b.PreStart, b.UpdateStatus)
	}
}

// TestTakenBackKeepsNote: the rollback of the service that has failed still stops its tasks first.
func TestTakenBackKeepsNote(t *testing.T) {
	culprit, other := &state.Service{ID: "a"}, &state.Service{ID: "b"}
	culprit.Spec.Name = "web"
	cause := reason.Public("failure of task t1").With(reason.Reason{Code: reason.TaskFailed, ID: "t1"}).AsCause()
	paused := reason.Sprintf("update paused due to %s", cause).WithNote(reason.NoteInTheWay)
	culprit.SetUpdate(swarm.UpdateStatus{State: swarm.UpdateStatePaused}, paused, reason.Message{})

	const takenBack = "secret pw taken back due to failure of task t1"
	for _, tt := range []struct {
		service *state.Service
		text    string
		note    reason.Note
	}{
		{culprit, takenBack + "; " + reason.WhyInTheWay, reason.NoteInTheWay},
		{other, takenBack + " (service web)", ""},
	} {
		got := whyTakenBack(state.KindSecret, "pw", tt.service, culprit)
		if got.String() != tt.text || got.Note != tt.note || got.Reason != cause.Reason {
			t.Errorf("service %s: got %q with the note %q and the reason %+v, want %q with the note %q",
				tt.service.ID, got, got.Note, got.Reason, tt.text, tt.note)
		}
	}
}
