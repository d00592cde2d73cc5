package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestLoneImage(t *testing.T) {
	nodes := []swarm.Node{{ID: "n1", Description: swarm.NodeDescription{Hostname: "vm1"}}}
	stats := api.Stats{LoneImages: []api.LoneImage{{Image: "db:1@sha256:00", NodeID: "n1", Error: "no space"}}}
	for _, p := range problemsOf(nodes, nil, nil, stats, time.Now()) {
		if p.Name == "vm1" && p.Severity == Warning && strings.Contains(p.Text, "only copy of image db:1, ") &&
			strings.Contains(p.Text, "no space") {
			return
		}
	}
	t.Error("the image is not reported")
}

func TestLoneImageHasNoInternalName(t *testing.T) {
	nodes := []swarm.Node{{ID: "n1", Description: swarm.NodeDescription{Hostname: "vm1"}}}
	for image, saved := range map[string]string{
		"shared.meshswarm.alt/db.alt:1":            "db:1",
		"meshswarm.alt/shop/db.alt:1-3fa9c1d2e4b5": "3fa9c1d2e4b5",
		"meshswarm.alt/shop/db.alt:1@sha256:00":    "sha256:00",
	} {
		stats := api.Stats{LoneImages: []api.LoneImage{{Image: image, NodeID: "n1"}}}
		got := ""
		for _, p := range problemsOf(nodes, nil, nil, stats, time.Now()) {
			got += p.Text + " " + p.Command + "\n"
		}
		if strings.Contains(got, ".alt") || !strings.Contains(got, "image.tar "+saved+"\n") {
			t.Errorf("%s is reported as %q, want a plain name, and %s to be saved", image, got, saved)
		}
	}
}

func TestRefusedLogin(t *testing.T) {
	services := []swarm.Service{{ID: "s", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "app"}}}}
	stats := api.Stats{RefusedLogins: []api.RefusedLogin{{ServiceID: "gone"}, {ServiceID: "s", Error: "expired"}}}
	for _, p := range problemsOf(nil, services, nil, stats, time.Now()) {
		if p.Name == "app" && p.Severity == Warning && strings.Contains(p.Text, "(expired)") &&
			p.Command == "meshswarm service update --with-registry-auth app" {
			return
		}
	}
	t.Error("the login is not reported")
}

func TestLoginOfJobIsNotReported(t *testing.T) {
	job := swarm.Service{ID: "s", Spec: swarm.ServiceSpec{Mode: swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}}}
	if found := loginProblems([]swarm.Service{job}, []api.RefusedLogin{{ServiceID: "s"}}); len(found) > 0 {
		t.Errorf("the remedy would run the job again: %+v", found)
	}
}

func TestRollbackIsAdvisedOnlyIfPossible(t *testing.T) {
	tasks := []*swarm.Task{{ID: "t1", Status: swarm.TaskStatus{Err: "no table"}}}
	for _, previous := range []*swarm.ServiceSpec{nil, {}} {
		p := withCause(Problem{}, &swarm.Service{PreviousSpec: previous, UpdateStatus: &swarm.UpdateStatus{
			State: swarm.UpdateStatePaused, Message: "failure of pre_start task t1"}}, reason.Message{}, tasks)
		if !strings.Contains(p.Text, "no table") || strings.Contains(p.Text, "rollback") != (previous != nil) {
			t.Errorf("with a previous spec: %t: %s", previous != nil, p.Text)
		}
	}
}

func TestCrashInAnUpdateNamesTheLog(t *testing.T) {
	s := &swarm.Service{UpdateStatus: &swarm.UpdateStatus{
		State: swarm.UpdateStatePaused, Message: "update paused due to failure or early termination of task t1"}}
	crashed := &swarm.Task{ID: "t1", Status: swarm.TaskStatus{State: swarm.TaskStateFailed,
		Err: "task: non-zero exit (3)", ContainerStatus: &swarm.ContainerStatus{ExitCode: 3}}}
	p := withCause(updateProblem(s, "", now), s, reason.Message{}, []*swarm.Task{crashed})
	if p.Command != "service logs --tail 50" {
		t.Errorf("%+v", p)
	}
}

func TestRollbackHasItsCause(t *testing.T) {
	const start = "was rolled back, and runs its previous version"
	tasks := []*swarm.Task{{ID: "t1", Status: swarm.TaskStatus{Err: "no table"}}}
	for cause, want := range map[string]string{
		"": "info " + start,
		"failure of pre_start task t1": "warning " + start +
			", due to failure of pre_start task t1: no table; fix that, and deploy again",
	} {
		s := &swarm.Service{UpdateStatus: &swarm.UpdateStatus{
			State: swarm.UpdateStateRollbackCompleted, CompletedAt: &now}}
		p := withCause(updateProblem(s, cause, now), s, reason.FromText(cause), tasks)
		if p.Severity+" "+p.Text != want {
			t.Errorf("%s: %+v", cause, p)
		}
		if p := updateProblem(s, cause, now.Add(rolledBack)); p.Severity != "" {
			t.Errorf("%s, an hour later: %+v", cause, p)
		}
	}
}
