package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// showStates returns a line for each service as clients see it, with the images of all tasks and hooks that it has had.
func (w *world) showStates() (lines []string) {
	services, err := w.backend.GetServices(swarm.ServiceListOptions{Status: true})
	w.must(err)
	for _, s := range services {
		v := w.store.View()
		var started []string
		for _, t := range v.TasksByService(s.ID) {
			image := v.Revision(s.ID, t.SpecVersion).Spec.ContainerSpec.Image
			if t.Hook {
				image = "hook of " + image
			}
			started = append(started, image)
		}
		slices.Sort(started)
		line := fmt.Sprintf("%s %d/%d %s", s.Spec.Name, s.ServiceStatus.RunningTasks, s.ServiceStatus.DesiredTasks,
			s.Spec.Labels[state.LabelStackState])
		lines = append(lines, strings.TrimSpace(line)+", has had "+strings.Join(started, ", "))
		if stored := v.Service(s.ID).Spec.Labels[state.LabelStackState]; stored != "" {
			w.t.Errorf("service %s has stored the label %s=%s", s.Spec.Name, state.LabelStackState, stored)
		}
	}
	slices.Sort(lines)
	return lines
}

func TestStopIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		stack   string
		prepare func(v state.View) state.Object
		is      func(error) bool
		forced  bool
	}{
		"an unknown stack": {stack: "other", is: cerrdefs.IsNotFound},
		"no stack":         {stack: "", is: cerrdefs.IsNotFound},
		"files that would be lost": {stack: testStack, is: cerrdefs.IsInvalidArgument, forced: true,
			prepare: func(v state.View) state.Object {
				n := v.Node("n1").Clone()
				n.Paths = []state.DataPath{{Kind: state.PathDropped, Path: "/data", Service: "db"}}
				return n
			}},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.command("deploy: db=pg:1")
				if c.prepare != nil {
					w.must(w.propose(updateOp(c.prepare(w.store.View()))))
				}
				err := w.backend.stop(c.stack, false)
				if !c.is(err) || w.store.View().ServiceByName("db").StackState() != "" {
					t.Errorf("stop: %v", err)
				}
				if err := w.backend.stop(c.stack, true); (err == nil) != c.forced {
					t.Errorf("stop with force: %v", err)
				}
			})
		})
	}
}

func TestDeployIgnoresTemporaryService(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		r, err := parseServices("tool=app:1 replicas=0 temporary")
		w.must(err)
		_, err = w.backend.CreateService(r.Services[0].Spec, "", false)
		w.must(err)
		w.command("deploy: db=pg:1")
		w.command("deploy prune: db=pg:2")
		if h := w.history(); len(h) != 2 || len(h[0].Services) != 1 || w.store.View().ServiceByName("tool") == nil {
			t.Errorf("the deploys have recorded or pruned it: %q", w.command("show"))
		}
	})
}

func TestNewServiceJoinsStoppedStack(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.command("deploy: db=pg:1")
		w.command("stop")
		r, err := parseServices("web=app:1")
		w.must(err)
		made, err := w.backend.CreateService(r.Services[0].Spec, "", false)
		w.must(err)
		w.command("wait 5s")
		if tasks := w.store.View().TasksByService(made.ID); len(tasks) > 0 || len(made.Warnings) != 1 {
			t.Errorf("it has %d tasks, and the warnings %q", len(tasks), made.Warnings)
		}
		w.command("unlabel web " + state.LabelStack)
		w.command("wait 5s")
		if v := w.store.View(); len(runningImages(v, v.Service(made.ID))) != 1 {
			t.Error("it stays stopped after it has left the stack")
		}
	})
}
