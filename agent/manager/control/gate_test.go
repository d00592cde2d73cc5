package control

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// ways have each way to give the existing service web the spec that parseServices reads from next. The dashboard runs
// the code of `deploy`: a dry run, and then the submission of the confirmed plan.
var ways = map[string]func(w *world, next string) error{
	"a deploy": func(w *world, next string) error {
		_, err := w.submit(next)
		return err
	},
	"a rollback": func(w *world, next string) error {
		_, err := w.submit(next, "rollback")
		return err
	},
	"a dry run": func(w *world, next string) error {
		_, err := w.dryRun(next)
		return err
	},
	"a confirmed plan": func(w *world, next string) error {
		r, _ := parseServices(next)
		r.Seen, _ = w.dryRun(next)
		_, err := w.backend.submit(testStack, ada, r)
		return err
	},
	"service update": func(w *world, next string) error {
		r, _ := parseServices(next)
		return w.byHand("web", func(s *swarm.ServiceSpec) { *s = deploy.NextSpec(r.Services[0].Spec, s, nil) })
	},
}

// dryRun returns all refusals of a deploy as one error, and the state of the stack.
func (w *world) dryRun(services string) (seen string, _ error) {
	r, err := parseServices(services)
	w.must(err)

	request := api.DryRunRequest{Stack: testStack, Sites: map[string]string{}}
	for _, s := range r.Services {
		spec, _ := json.Marshal(s.Spec)
		request.Changes = append(request.Changes, api.Change{Do: deploy.Update, Kind: deploy.KindService, Spec: spec})
		request.Listed = append(request.Listed, s.Spec.Name)
		request.Sites[s.Spec.Name] = s.Spec.Labels[state.LabelWeb]
	}

	answer, err := w.backend.DryRun(request)
	w.must(err)
	for _, refused := range [][]api.Refusal{answer.Refused, answer.RefusedSites, answer.RefusedData} {
		for _, r := range refused {
			err = errors.Join(err, errors.New(r.Message))
		}
	}
	return answer.Seen, err
}

func TestEveryWayGetsTheSameVerdict(t *testing.T) {
	for next, want := range map[string]string{
		"web=app:1":                 "",
		"web=app:1 external=votes":  "",
		"web=app:1 external=gone":   "volume gone is external, but no node has it",
		"web=app:1 volume=pg":       "service crm_db of stack crm writes to it",
		"web=app:2":                 "lose what they have written to /uploads",
		"web=app:2 give-up=/upload": "lose what they have written to /uploads",
	} {
		for way, change := range ways {
			t.Run(next+" by "+way, func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world) {
					w.must(submitWriter(w.backend, "crm_db pg"))
					_, err := w.submit("web=app:1")
					w.must(err)
					w.pass(time.Minute)

					if strings.HasPrefix(next, "web=app:2") {
						w.reportPath(state.DataPath{Kind: state.PathDropped, Path: "/uploads", Service: "web"})
					}
					wantRefusal(t, way, change(w, next), want)
				})
			})
		}
	}
}

func (w *world) reportPath(p state.DataPath) {
	n := w.store.View().Node("n1").Clone()
	n.Paths = append(n.Paths, p)
	w.must(w.propose(updateOp(n)))
}

func TestAllRefusalsComeAtOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.must(submitWriter(w.backend, "crm_db pg"))
		_, err := w.submit("web=app:1 site=a.test:80,auth=users")
		w.must(err)
		w.pass(time.Minute)

		for _, way := range []string{"a deploy", "a dry run"} {
			err := ways[way](w, "web=app:1 site=a.test:80; a=app:1 external=gone; b=app:1 volume=pg")
			for _, want := range []string{"would lose auth", "is external", "--share-data"} {
				wantRefusal(t, way, err, want)
			}
		}
	})
}

func TestDockersClientsAreOnlyWarned(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.must(submitWriter(w.backend, "crm_db pg"))
		_, err := w.submit("web=app:1")
		w.must(err)
		w.pass(time.Minute)

		w.backend.isOtherClient = true
		w.must(ways["service update"](w, "web=app:1 volume=pg"))
		if !strings.Contains(strings.Join(w.warnings, "\n"), "two writers") {
			t.Errorf("the warnings are %q, want the second writer", w.warnings)
		}
	})
}

func TestTemporaryServiceIsWarned(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.must(submitWriter(w.backend, "crm_db pg"))
		w.pass(time.Minute)

		spec := writerSpec("test_db pg")
		spec.Labels[state.LabelTemporary] = "true"
		made, err := w.backend.CreateService(*spec, "", false)
		w.must(err)
		if !strings.Contains(strings.Join(made.Warnings, "\n"), "two writers") {
			t.Errorf("the warnings are %q, want the second writer", made.Warnings)
		}
	})
}

func TestReaderKeepsWrittenVolumeInRollback(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, services := range []string{"web=app:1; nginx=app:1", "web=app:1 volume=up; nginx=app:1 volume=up ro"} {
			_, err := w.submit(services)
			w.must(err)
			w.settle()
		}

		plan, err := w.backend.rollbackPlan(t.Context(), testStack, 1)
		w.must(err)
		for _, spec := range plan.Specs {
			if len(spec.TaskTemplate.ContainerSpec.Mounts) != 1 {
				t.Errorf("service %s loses the uploads", spec.Name)
			}
		}
	})
}

func TestQueuedDeployPassesTheGateAgain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		_, err := w.submit("web=app:1")
		w.must(err)
		w.settle()

		w.endTerm() // the next deploy stays in its queue
		_, err = w.submit("web=app:2")
		w.must(err)
		w.reportPath(state.DataPath{Kind: state.PathDropped, Path: "/uploads", Service: "web"})
		w.elect()
		w.settle()

		last := w.history()[1]
		if last.Outcome != state.DeployFailed || !strings.Contains(last.Error, "/uploads") || last.Run.Changes != nil {
			t.Errorf("the deploy has %s with %q, after the changes %v", last.Outcome, last.Error, last.Run.Changes)
		}
	})
}

func TestConfirmedPlanIsForOneState(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		_, err := w.submit("web=app:1")
		w.must(err)
		w.settle()

		r, _ := parseServices("web=app:2")
		r.Prune = true
		r.Seen, err = w.dryRun("web=app:2")
		w.must(err)

		_, err = w.submit("web=app:1; other=app:1")
		w.must(err)
		w.settle()

		_, err = w.backend.submit(testStack, ada, r)
		wantRefusal(t, "after another deploy", err, "has changed since this plan was shown")
	})
}
