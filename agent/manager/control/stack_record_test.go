package control

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

func TestRecordIsNotUndone(t *testing.T) {
	older, today := &state.StackRecord{Defaults: 5}, &state.StackRecord{Defaults: 6}
	noted := &state.StackRecord{Defaults: 6, Noted: []string{"a"}}
	for name, c := range map[string]struct{ stored, sent, want *state.StackRecord }{
		"the first record":          {nil, older, older},
		"an adoption":               {older, today, today},
		"a new note":                {today, noted, noted},
		"a client without records":  {today, nil, today},
		"planned before adopting":   {today, older, today},
		"nothing new, and no write": {today, today, today},
	} {
		history := []*state.Deploy{{Number: 1}, {Number: 2, Record: c.stored}}
		if got := nextRecord(history, c.sent); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
		if writes := len(amendRecord(history, c.sent)) > 0; writes != (c.want != c.stored) {
			t.Errorf("%s: a deploy without an entry stores the record: %t", name, writes)
		}
	}
	future := &state.StackRecord{Defaults: stackdefaults.Today + 1}
	if checkRecord(&state.StackRecord{}) == nil || checkRecord(future) == nil {
		t.Error("a record with unknown defaults is accepted")
	}
}

func TestRecordOfPaths(t *testing.T) {
	type paths = map[string]state.PathRecord
	bound, sent := state.PathRecord{Kind: "node", Source: "/srv/shop/data"}, state.PathRecord{Kind: "send"}
	stored := paths{"./data": bound}
	more := paths{"./data": bound, "./conf": sent, "./etc": {Kind: "node", Source: "/etc"}}

	for name, c := range map[string]struct {
		level      int
		scope      *state.Scope
		sent, want paths
	}{
		"an admin":                {level: state.Level, sent: more, want: more},
		"a deployer":              {state.Level, &state.Scope{}, more, paths{"./data": bound, "./conf": sent}},
		"a command without paths": {level: state.Level, want: stored},
		"during an upgrade":       {level: state.Oldest, sent: more},
	} {
		v := viewOf(t, &state.Cluster{ID: "c", Level: c.level},
			&state.Deploy{Stack: "shop", Number: 1, Record: &state.StackRecord{Defaults: 6, Paths: stored}})

		got := (&Backend{scope: c.scope}).withAllowedPaths(v, "shop", &state.StackRecord{Defaults: 6, Paths: c.sent})
		if d := cmp.Diff(c.want, got.Paths); d != "" {
			t.Errorf("%s (-want +got):\n%s", name, d)
		}
	}
}

func TestRecordOfInputs(t *testing.T) {
	type inputs = state.StackInputs
	staging := &inputs{EnvFiles: []string{"staging.env"}}
	production := &inputs{EnvFiles: []string{"production.env"}}
	marked := &inputs{EnvFiles: production.EnvFiles, ByDeployer: true}

	for name, c := range map[string]struct {
		level              int
		scope              *state.Scope
		stored, sent, want *inputs
	}{
		"an admin":                    {state.Level, nil, marked, production, production},
		"a deployer keeps the files":  {state.Level, &state.Scope{}, staging, staging, staging},
		"a deployer names others":     {state.Level, &state.Scope{}, staging, production, marked},
		"a deployer names them again": {state.Level, &state.Scope{}, marked, production, marked},
		"a command without inputs":    {state.Level, nil, staging, nil, staging},
		"during an upgrade":           {state.Oldest, nil, nil, staging, nil},
	} {
		v := viewOf(t, &state.Cluster{ID: "c", Level: c.level},
			&state.Deploy{Stack: "shop", Number: 1, Record: &state.StackRecord{Defaults: 6, Inputs: c.stored}})

		got := (&Backend{scope: c.scope}).withAllowedPaths(v, "shop", &state.StackRecord{Defaults: 6, Inputs: c.sent})
		if d := cmp.Diff(c.want, got.Inputs); d != "" {
			t.Errorf("%s (-want +got):\n%s", name, d)
		}
	}
}

func TestAllowedCommit(t *testing.T) {
	for _, c := range []struct {
		level      int
		sent, want string
	}{
		{state.Level, "515f1fd3-dirty", "515f1fd3-dirty"},
		{state.Level, "hunter2", ""},
		{state.Oldest, "515f1fd3", ""},
	} {
		if got := allowedCommit(viewOf(t, &state.Cluster{ID: "c", Level: c.level}), c.sent); got != c.want {
			t.Errorf("allowedCommit(%q) at level %d = %q, want %q", c.sent, c.level, got, c.want)
		}
	}
}

func TestOlderDefaults(t *testing.T) {
	service := func(stack, habits string) *state.Service {
		labels := map[string]string{state.LabelStack: stack, state.LabelHabits: habits,
			state.LabelKeepUnnamed: "true", state.LabelUnnamedGeneration: state.FirstGeneration}
		return &state.Service{ID: stack, Spec: swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: stack + "_a", Labels: labels},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{}},
		}}
	}
	v := viewOf(t, &state.Cluster{ID: "c", Level: state.Level},
		service("of4", "names,slow-start"), &state.Deploy{Stack: "of4", Number: 1},
		service("of5", "names,slow-start,peers,binds"), &state.Deploy{Stack: "of5", Number: 1, Safe: true},
		service("today", ""), &state.Deploy{Stack: "today", Number: 1, Record: &state.StackRecord{Defaults: 6}},
		service("docker", ""))
	if d := cmp.Diff(map[string][]string{"of4": {"peers"}}, OlderDefaults(v)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}
