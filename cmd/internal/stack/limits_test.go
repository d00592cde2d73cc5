package stack

import (
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// TestLimitsFollowTheService gives a service every field and label, and compares its tasks with whatever else runs on
// its behalf. Each difference has to be listed, so a new limit cannot be forgotten. The tasks of jobs have the
// service's own revision. Execs, health checks, post_start, pre_stop and the command before a snapshot run in a task.
func TestLimitsFollowTheService(t *testing.T) {
	const (
		hooks = "Spec.Labels.meshswarm.pre_start Spec.Labels.meshswarm.post_start Spec.Labels.meshswarm.pre_stop "
		// A command runs once, and has to fit beside the service's tasks.
		command = hooks + "Spec.Args Spec.Healthcheck RestartPolicy Resources.Reservations Placement.MaxReplicas " +
			"Spec.Labels.meshswarm.fixed-addresses Labels.meshswarm.fixed-addresses "
		serving = `Labels.meshswarm.web Labels.meshswarm.publish.PORT/PROTOCOL Labels.meshswarm.rebalance
			Labels.meshswarm.update.order Labels.meshswarm.update.probe Labels.meshswarm.update.snapshot
			Labels.meshswarm.sleep
			Labels.meshswarm.schedule Labels.meshswarm.pre_start Labels.meshswarm.post_start Labels.meshswarm.pre_stop `
	)
	replication := "Labels." + strings.Join(state.CopyLabels(), " Labels.")
	hook := state.Hook{Command: []string{"migrate"}}

	for name, way := range map[string]struct {
		// task returns the spec of the task, and the service whose labels its node gets.
		task    func(*state.Service) (swarm.TaskSpec, *state.Service)
		differs string
	}{
		"pre_start": {
			func(s *state.Service) (swarm.TaskSpec, *state.Service) { return s.HookRevision(0).Spec, s },
			command,
		},
		"run and cp": {
			func(s *state.Service) (swarm.TaskSpec, *state.Service) {
				return s.OneOffRevision(state.New().View(), hook).Spec, s
			},
			command,
		},
		"run in an inactive profile": {
			func(s *state.Service) (swarm.TaskSpec, *state.Service) {
				s.Spec = forCommands(s.Spec)
				return s.OneOffRevision(state.New().View(), hook).Spec, s
			},
			command + serving + replication,
		},
		"a rehearsal": {
			func(s *state.Service) (swarm.TaskSpec, *state.Service) { return verify.TaskSpec(s), s },
			hooks + "Spec.Labels.meshswarm.devices Spec.Labels.meshswarm.fixed-addresses Networks",
		},
	} {
		s := serviceWithEverything(t)
		want := settingsOf(s.Revision().Spec, s)
		got := settingsOf(way.task(serviceWithEverything(t)))

		for _, path := range slices.Sorted(maps.Keys(want)) {
			covers := func(listed string) bool { return path == listed || strings.HasPrefix(path, listed+".") }
			if got[path] != want[path] && !slices.ContainsFunc(strings.Fields(way.differs), covers) {
				t.Errorf("%s: %s is %v, but the service's tasks have %v", name, path, got[path], want[path])
			}
		}
	}
}

// documentedLabel matches the row of a service's label in the manual.
var documentedLabel = regexp.MustCompile("(?m)^\\| `(meshswarm\\S+)` \\| service")

// serviceWithEverything returns a deployer's service with a value in each field, and all labels that the manual has.
func serviceWithEverything(t *testing.T) *state.Service {
	t.Helper()
	manual, err := os.ReadFile("../../../docs/reference/labels.md")
	if err != nil {
		t.Fatal(err)
	}

	s := &state.Service{Confinement: state.Confinement{Constraints: []string{"node.role==worker"}, Memory: 5}}
	fill(reflect.ValueOf(&s.Spec).Elem())
	s.Spec.Labels = map[string]string{state.LabelStack: "shop", state.LabelPrefix + "a-later-limit": "x"}
	for _, row := range documentedLabel.FindAllSubmatch(manual, -1) {
		s.Spec.Labels[string(row[1])] = "x"
	}
	if s.Spec.Labels[egress.Label] == "" {
		t.Fatal("the manual's tables have no labels")
	}

	delete(s.Spec.Labels, state.LabelTemporary)
	return s
}

// fill gives v, and everything below it, a value that is not zero.
func fill(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value)
			}
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case v.Kind() == reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"x": "x"}))
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(7)
	case v.CanFloat():
		v.SetFloat(7)
	default:
		v.SetUint(7)
	}
}

// settingsOf returns the values of a task's spec and of its service's labels, by their paths. "Spec" is the container.
func settingsOf(spec swarm.TaskSpec, s *state.Service) map[string]any {
	all := map[string]any{}
	var add func(path string, v reflect.Value)
	add = func(path string, v reflect.Value) {
		switch v.Kind() {
		case reflect.Invalid:
		case reflect.Pointer:
			add(path, v.Elem())
		case reflect.Struct:
			for field, value := range v.Fields() {
				if field.IsExported() {
					add(path+"."+strings.TrimPrefix(field.Name, "Container"), value)
				}
			}
		case reflect.Slice:
			for i := range v.Len() {
				add(path+strings.Repeat(".item", i+1), v.Index(i))
			}
		case reflect.Map:
			for key, value := range v.Seq2() {
				add(path+"."+key.String(), value)
			}
		default:
			all[path[1:]] = v.Interface()
		}
	}

	add("", reflect.ValueOf(spec))
	add(".Labels", reflect.ValueOf(s.Spec.Labels))
	return all
}
