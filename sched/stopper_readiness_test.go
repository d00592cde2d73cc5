package sched

import (
	"reflect"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestReadinessAfterStop(t *testing.T) {
	ran := func(listens ...uint16) *state.Task {
		status := swarm.TaskStatus{PortStatus: state.Observed{Listens: listens}.PortStatus()}
		return &state.Task{RunningAt: time.Unix(1, 0), Status: status}
	}
	inherited := &state.Readiness{Published: []uint16{5432}}

	for name, c := range map[string]struct {
		sites string
		old   *state.Task
		want  *state.Readiness
	}{
		"a database":       {"", ran(5432), inherited},
		"a worker":         {"", ran(), nil},
		"it never started": {"", &state.Task{Readiness: inherited}, inherited},
		"one dead site": {
			"a.test:80 b.test:81", ran(80), &state.Readiness{Published: []uint16{80}, Except: []uint16{81}},
		},
	} {
		s := &serviceInfo{service: &state.Service{}}
		s.service.Spec.Labels = map[string]string{state.LabelWeb: c.sites}
		if got := s.readinessAfterStop(c.old); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
