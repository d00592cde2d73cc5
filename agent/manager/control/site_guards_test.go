package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

func (w *world) rollBackService(name string) error {
	s, err := w.backend.GetService(name, false)
	if err != nil {
		return err
	}

	options := swarm.ServiceUpdateOptions{Rollback: rollbackPrevious}
	done, err := w.backend.UpdateService(s.ID, s.Version.Index, s.Spec, options, false)
	if err == nil {
		w.warnings = done.Warnings
	}
	return err
}

func (w *world) setSites(name, sites string) error {
	return w.byHand(name, func(s *swarm.ServiceSpec) { s.Labels[state.LabelWeb] = sites })
}

func (w *world) mustDeploy(services string) {
	w.t.Helper()
	_, err := w.submit(services)
	w.must(err)
	w.settle()
}

// storeOldSites gives the service api sites from before guards were inherited, and migrates the swarm.
func (w *world) storeOldSites(sites string) {
	edit(w, func(v state.View) *state.Service { return v.ServiceByName("api") },
		func(s *state.Service) { s.Spec.Labels[state.LabelWeb] = sites })
	edit(w, state.View.Cluster,
		func(c *state.Cluster) { c.OpenRoutes = siteguard.Of(w.store.View()).RoutesToKeepOpen() })
}

func TestServiceRollbackKeepsGuards(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.mustDeploy("web=app:1 site=a.test:80")
		w.must(w.setSites("web", "a.test:80,auth=users"))
		wantRefusal(t, "a rollback of only the guard", w.rollBackService("web"), "keeps auth at a.test")
		wantRefusal(t, "an update", w.setSites("web", "a.test:80,compress"), "`a.test:80,compress,public`")

		w.mustDeploy("web=app:2 site=a.test:80,auth=users,allow=::1")
		w.must(w.rollBackService("web"))

		spec := w.store.View().ServiceByName("web").Spec
		got := spec.TaskTemplate.ContainerSpec.Image + " " + spec.Labels[state.LabelWeb]
		if want := "app:1 a.test:80,auth=users,allow=::1/128"; got != want {
			t.Errorf("the rollback leads to %q, want %q", got, want)
		}
		if text := strings.Join(w.warnings, "\n"); !strings.Contains(text, "keeps allow at a.test") {
			t.Errorf("the warnings are %q, want one about allow", text)
		}
	})
}

func TestPrivateDomainStaysPrivate(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		wantAccess := func(want string) {
			t.Helper()
			if got := ListSites(w.store.View(), time.Now())[0].Guards; got[want] == "" {
				t.Errorf("the site's guards are %q, want %s", got, want)
			}
		}

		w.mustDeploy("web=app:1 site=a.localhost:80,auth=users")
		err := w.setSites("web", "a.localhost:80")
		wantRefusal(t, "an update", err, "without allow, public also opens it to the internet")

		w.must(w.setSites("web", strings.Split(err.Error(), "`")[1]))
		wantAccess("allow")
		assigned := w.store.View().AssignedWeb(w.store.View().ServiceByName("web"))
		for _, pool := range assigned.Pools {
			if !slices.Contains(assigned.Sites[0].Allow.List(), pool.String()) {
				t.Errorf("the advised site %s does not admit the tasks in %s", assigned.Sites[0], pool)
			}
		}

		w.mustDeploy("web=app:1 site=a.localhost:80,public")
		wantAccess("public")
		w.mustDeploy("web=app:2 site=a.localhost:80")
		w.must(w.rollBackService("web"))
		wantAccess("local")
	})
}

// A removal may not open the path of another stack. A deployer does not learn whose path that is.
func TestRemovalAboveAnotherStack(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.mustDeploy("web=app:1 site=a.test:80,auth=users")
		other, _ := parseServices("api=app:1 site=a.test/api:80")
		other.Services[0].Spec.Labels[state.LabelStack] = "t"
		_, err := w.backend.CreateService(other.Services[0].Spec, "", false)
		w.must(err)

		wantRefusal(t, "the removal", w.backend.RemoveService("web"), "site a.test/api of service api would lose auth")

		removal := api.Change{Do: "remove", Kind: "service", ID: w.store.View().ServiceByName("web").ID}
		answer, err := w.backend.DryRun(api.DryRunRequest{
			Stack: testStack, Sites: map[string]string{}, Changes: []api.Change{removal},
		})
		w.must(err)
		const command = "first running `meshswarm service update --web-add a.test/api:80,public api`"
		if got := answer.RefusedSites; len(got) != 1 || !strings.Contains(got[0].Message, command) {
			t.Errorf("a dry run of the stack's removal refuses %+v, want the remedy %s", got, command)
		}
		wantRefusal(t, "an update", w.setSites("web", "a.test:80,public"), command)

		deployer := w.backend.For(&state.Scope{Stacks: []string{testStack}})
		wantRefusal(t, "a deployer's removal", deployer.RemoveService("web"), errOthers.Error())

		w.must(w.setSites("api", "a.test/api:80,public"))
		w.must(w.backend.RemoveService("web"))
	})
}

// The site that the refusal names can be added while the other stack still has the route.
func TestRemovalBelowAnotherStack(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.mustDeploy("web=app:1 site=a.test:80")
		other, _ := parseServices("admin=app:1 site=a.test/admin:90,auth=users")
		other.Services[0].Spec.Labels[state.LabelStack] = "t"
		_, err := w.backend.CreateService(other.Services[0].Spec, "", false)
		w.must(err)

		const remedy = "a.test/admin:80,standby,public"
		wantRefusal(t, "the removal", w.backend.RemoveService("admin"), "give service web the site `"+remedy+"`")

		w.must(w.setSites("web", "a.test:80 "+remedy))
		w.must(w.backend.RemoveService("admin"))
	})
}

// The routes from before guards were inherited stay open, until a deploy settles them.
func TestOpenRoutesAfterUpgrade(t *testing.T) {
	const root = "web=app:1 site=a.test:80,auth=users; "
	inWorld(t, func(t *testing.T, w *world) {
		wantOpen := func(when string, want ...string) {
			t.Helper()
			var got []string
			v := w.store.View()
			sites, _ := Openings(v, time.Now())
			for _, s := range sites {
				if v.AssignedWeb(v.Service(s.ServiceID)).IsLegacy(sitespec.Site{Host: s.Route}) {
					got = append(got, s.Route)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, the open sites are %q, want %q", when, got, want)
			}
		}

		w.mustDeploy(root + "api=app:1")
		w.storeOldSites("a.test/api:80 a.internal:80")
		w.must(w.byHand("api", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "app:2" }))
		wantOpen("after the upgrade", "a.internal", "a.test/api")

		_, err := w.submit(root + "api=app:2 site=a.test/api:80 site=a.internal:80,public")
		wantRefusal(t, "the next deploy", err, "site a.test/api is open without the auth of a.test")

		answer, err := w.backend.DryRun(api.DryRunRequest{
			Stack: testStack, Sites: map[string]string{"api": "a.test/api:80,public a.internal:80"},
		})
		w.must(err)
		if got := answer.RefusedSites; len(got) != 1 || got[0].Service != "api" || got[0].Route != "a.internal" {
			t.Errorf("a dry run refuses %+v, want the site a.internal of api", got)
		}

		deployer := w.backend.For(&state.Scope{Stacks: []string{"t"}})
		answer, err = deployer.DryRun(api.DryRunRequest{Stack: "t", Sites: map[string]string{"api": ""}})
		w.must(err)
		if got := answer.RefusedSites; len(got) > 0 {
			t.Errorf("a dry run tells the deployer of another stack about %+v", got)
		}

		w.mustDeploy(root + "api=app:crash site=a.test/api:80,public site=a.internal:80,public")
		wantOpen("after an undo", "a.internal", "a.test/api")

		w.mustDeploy(root + "api=app:3 site=a.test/api:80,auth=users site=a.internal:80,public")
		w.mustDeploy(root + "api=app:3 site=a.test/api:80 site=a.internal:80 site=a.internal/api,status=404")
		wantOpen("after a deploy")
		if got := w.store.View().OpenRoutes(); len(got) > 0 {
			t.Errorf("the swarm still has the open routes %q", got)
		}
	})
}
