package state

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestWrongHooks(t *testing.T) {
	for value, want := range map[string]string{
		``:                                "has no command",
		`sh -c 'open`:                     "must be a command line",
		`[]`:                              "1 to 16 hooks",
		`["migrate"]`:                     "must be a command line",
		`[{"comand":["a"]}]`:              "unknown field",
		`[{"command":["a"]}] [1]`:         "text after the list",
		`[{"command":["a"],"image":"b"}]`: "runs in the task",
	} {
		err := CheckTaskLabels(map[string]string{LabelPreStop: value})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", value, err, want)
		}
	}
}

// FuzzHooks: every hook that is accepted has something to run, and a revision that leaves the service's spec alone.
func FuzzHooks(f *testing.F) {
	f.Add(`sh -c "a b"`)
	f.Add(`[{"command":["a"],"environment":["A=1"]},{"image":"b"}]`)
	f.Fuzz(func(t *testing.T, value string) {
		s := &Service{SpecVersion: 1}
		s.Spec.Labels = map[string]string{LabelPreStart: value}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "app", Env: []string{"B=2"}}
		before := s.Clone()
		for i, h := range PreStartHooks(&s.Spec) {
			r := s.HookRevision(i)
			if len(h.Command)+len(h.Entrypoint)+len(h.Image) == 0 || r.SpecVersion == 1 || !SameJSON(s, before) {
				t.Errorf("hook %+v has revision %+v", h, r)
			}
		}
	})
}
