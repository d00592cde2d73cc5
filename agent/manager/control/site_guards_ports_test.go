package control

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

const guardedWeb = "web=app:1 site=hr.test:80,auth=users"

// dryRunRefusal returns what a dry run says about the guards of a deploy of the service web.
func (w *world) dryRunRefusal(service string) (text string) {
	w.t.Helper()
	r, err := parseServices(service)
	w.must(err)
	spec, err := json.Marshal(r.Services[0].Spec)
	w.must(err)

	answer, err := w.backend.DryRun(api.DryRunRequest{
		Stack: testStack, Changes: []api.Change{{Do: deploy.Create, Kind: deploy.KindService, Spec: spec}},
	})
	w.must(err)
	for _, refusal := range answer.RefusedSites {
		text += refusal.Message
	}
	return text
}

// wantOpenings checks what status would report: the routes of sites, and "port" for each published port.
func (w *world) wantOpenings(when, want string) {
	w.t.Helper()
	var got []string
	sites, ports := Openings(w.store.View(), time.Now())
	for _, s := range sites {
		got = append(got, s.Route)
	}
	for range ports {
		got = append(got, "port")
	}

	if text := strings.Join(got, " "); text != want {
		w.t.Errorf("%s, status reports %q, want %q", when, text, want)
	}
}

func (w *world) wantAddress(when, want string) {
	w.t.Helper()
	if got := w.store.View().ServiceByName("web").Spec.Labels[state.LabelPublish+"8002/tcp"]; got != want {
		w.t.Errorf("%s, port 8002 has the address %q, want %q", when, got, want)
	}
}

// Each way to a guarded port is refused alike in a deploy, a dry run and an update, and has a remedy that is accepted.
func TestWaysToGuardedPorts(t *testing.T) {
	for name, c := range map[string]struct{ between, refused, refusal, remedy string }{
		"a published port": {
			refused: guardedWeb + " port=8002", refusal: "`127.0.0.1:8002:80`", remedy: " at=0.0.0.0",
		},
		"a second site": {
			refused: guardedWeb + " site=www.hr.test:80", refusal: "`www.hr.test:80,public`", remedy: ",public",
		},
		"a replaced site": {refused: "web=app:1 site=people.test:80", refusal: "had a guard", remedy: ",allow=::1"},
		"two steps": {
			between: "web=app:1", refused: "web=app:1 site=hr.test:80", refusal: "had a guard", remedy: ",public",
		},
		"a port in two steps": {
			between: "web=app:1", refused: "web=app:1 port=8002", refusal: "had a guard", remedy: " at=127.0.0.1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.mustDeploy(guardedWeb)
				if c.between != "" {
					w.mustDeploy(c.between)
				}

				_, err := w.submit(c.refused)
				wantRefusal(t, "the deploy", err, c.refusal)
				if got := w.dryRunRefusal(c.refused); !strings.Contains(got, c.refusal) {
					t.Errorf("a dry run refuses %q, want %q", got, c.refusal)
				}
				request, _ := parseServices(c.refused)
				err = w.byHand("web", func(s *swarm.ServiceSpec) { *s = request.Services[0].Spec })
				wantRefusal(t, "the update", err, c.refusal)

				w.mustDeploy(c.refused + c.remedy)
				w.wantOpenings("with the remedy", "")
			})
		})
	}
}

func TestFirstGuardNeedsAnAddress(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		request, _ := parseServices(guardedWeb + " port=8002")
		spec := request.Services[0].Spec
		spec.EndpointSpec.Ports[0].PublishMode = swarm.PortConfigPublishModeHost
		_, err := w.backend.CreateService(spec, "", false)
		wantRefusal(t, "a new service with a port in host mode", err, "published port 8002")

		w.mustDeploy("web=app:1 port=8002")
		wantRefusal(t, "its first site", w.setSites("web", "hr.test:80,auth=users"), "published port 8002")
	})
}

// What was open before the rule stays open, and blocks nothing but the next deploy.
func TestOpenPortsAfterUpgrade(t *testing.T) {
	const old, open = guardedWeb + " site=www.hr.test:80 port=8002", "www.hr.test port"
	inWorld(t, func(t *testing.T, w *world) {
		w.mustDeploy("web=app:1 site=hr.test:80 site=www.hr.test:80 port=8002")
		edit(w, func(v state.View) *state.Service { return v.ServiceByName("web") },
			func(s *state.Service) { s.Spec.Labels[state.LabelWeb] = "hr.test:80,auth=users www.hr.test:80" })
		w.wantOpenings("after the upgrade", open)

		w.must(w.byHand("web", func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(uint64(2)) }))
		w.must(w.setSites("web", "hr.test:80,auth=admins www.hr.test:80,log"))
		w.must(w.rollBackService("web"))
		w.must(w.byHand("web", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Image = "app:missing"
			s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionRollback}
		}))
		w.pass(time.Minute)
		if got := w.store.View().ServiceByName("web").Spec.TaskTemplate.ContainerSpec.Image; got != "app:1" {
			t.Errorf("the image after a failed update is %s, want app:1", got)
		}
		w.wantOpenings("after updates and rollbacks", open)

		wantRefusal(t, "a third site", w.setSites("web", "hr.test:80,auth=users www.hr.test:80 b.test:80"), "b.test")
		wantRefusal(t, "another guarded port", w.setSites("web", "hr.test:81,auth=users www.hr.test:81"), "www.hr.test")
		_, err := w.submit(old)
		wantRefusal(t, "the next deploy", err, "published port 8002")
		w.mustDeploy("api=app:1")

		w.mustDeploy(guardedWeb + " site=www.hr.test:80,public port=8002 at=0.0.0.0")
		w.wantOpenings("after a deploy with the remedies", "")
		w.must(w.rollBackService("web"))
		w.wantOpenings("after its rollback", "www.hr.test")
	})
}

func TestRollbacksKeepPortsClosed(t *testing.T) {
	const failing = "web=app:crash site=hr.test:80,auth=users"
	for name, rollBack := range map[string]func(*world){
		"by hand": func(w *world) {
			w.mustDeploy(guardedWeb)
			w.must(w.rollBackService("web"))
		},
		"an undo": func(w *world) { w.mustDeploy(failing) },
		"automatic": func(w *world) {
			request, _ := parseServices(failing + " action=rollback")
			w.must(w.byHand("web", func(s *swarm.ServiceSpec) { *s = request.Services[0].Spec }))
			w.pass(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.mustDeploy("web=app:0 site=hr.test:80 site=www.hr.test:80 port=8002")
				rollBack(w)

				spec := w.store.View().ServiceByName("web").Spec
				got := spec.TaskTemplate.ContainerSpec.Image + " " + spec.Labels[state.LabelWeb]
				if want := "app:0 hr.test:80,auth=users www.hr.test:80,auth=users"; got != want {
					t.Errorf("the rollback leads to %q, want %q", got, want)
				}
				w.wantAddress("after the rollback", "127.0.0.1")
				w.wantOpenings("after the rollback", "")
			})
		})
	}
}

// Without a guard to keep, a failed deploy returns to what ran a moment ago, but nobody can ask for that.
func TestRollbackBeforeTheFirstSite(t *testing.T) {
	const first = "web=app:0 port=8002"
	inWorld(t, func(t *testing.T, w *world) {
		w.mustDeploy(first)
		w.mustDeploy("web=app:crash site=hr.test:80,auth=users")
		w.wantAddress("after an undo", "")
		w.wantOpenings("after an undo", "port")

		w.mustDeploy(guardedWeb)
		const remedy = "Make that change in the earlier version, and deploy it instead"
		wantRefusal(t, "the service's rollback", w.rollBackService("web"), remedy)
		_, err := w.submit(first, "rollback")
		wantRefusal(t, "the stack's rollback", err, remedy)
	})
}

// Managers of the last release refuse the address 0.0.0.0, and would ignore what a service remembers.
func TestGuardedPortsInAMixedSwarm(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		edit(w, state.View.Cluster, func(c *state.Cluster) { c.Level = state.Oldest })

		w.mustDeploy(guardedWeb + " port=8002")
		w.wantOpenings("below the level", "")
		if got := w.store.View().ServiceByName("web").GuardedPorts; got != nil {
			t.Errorf("the service stores %v below the level", got)
		}
		wantRefusal(t, "a replaced site", w.setSites("web", "people.test:80"), "had a guard")
		err := w.byHand("web", func(s *swarm.ServiceSpec) { s.Labels[state.LabelPublish+"8002/tcp"] = "0.0.0.0" })
		wantRefusal(t, "the explicit address", err, "on all nodes")

		edit(w, state.View.Cluster, func(c *state.Cluster) { c.Level = state.Level })
		w.wantOpenings("at the level", "port")
		w.mustDeploy("web=app:1")
		wantRefusal(t, "the second step", w.setSites("web", "hr.test:80"), "had a guard")
	})
}
