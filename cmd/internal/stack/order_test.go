package stack

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

func loadServices(t *testing.T, services string) *compose.Stack {
	t.Helper()
	o := Options{Files: StringList{"-"}}
	text := "services: {" + services + "}\nvolumes: {data: , other: }"
	stack, err := compose.Load(t.Context(), o.Source(&command.Program{In: strings.NewReader(text)}, "s"))
	if err != nil {
		t.Fatal(err)
	}
	return stack
}

// planOver returns an empty plan for a stack, in a swarm that runs other services of it, and whose node is away.
func planOver(t *testing.T, stack *compose.Stack, running string) *stackPlan {
	t.Helper()
	node, err := client.NewClientWithOpts(client.WithHost("unix://" + t.TempDir() + "/none"))
	if err != nil {
		t.Fatal(err)
	}
	plan := newPlan(&command.Program{Out: io.Discard, Err: io.Discard}, node, stack, &Options{})
	plan.have = &stackState{services: map[string]swarm.Service{}}
	if running != "" {
		for _, s := range loadServices(t, running).Services {
			plan.have.services[s.Spec.Name] = swarm.Service{ID: s.Key, Spec: s.Spec}
		}
	}
	return plan
}

func stepsOf(t *testing.T, plan *stackPlan) string {
	t.Helper()
	if err := plan.orderServices(t.Context()); err != nil {
		t.Fatal(err)
	}
	var steps []string
	for _, s := range plan.steps {
		steps = append(steps, strings.TrimSpace(s.do+" "+strings.TrimPrefix(s.name, "s_")))
	}
	return strings.ReplaceAll(strings.Join(steps, ", "), ", , ", " | ")
}

func TestOrderOfServices(t *testing.T) {
	const hook, site = "pre_start: [{command: migrate}]", "x-web: 'a.test:80'"
	for _, c := range []struct{ what, running, files, want string }{
		{"a first deploy starts what the hook may need", "",
			"a: {image: 'app:1'}, web: {image: 'app:2', " + hook + "}, z: {image: db}, " +
				"proxy: {image: proxy, depends_on: [web]}",
			"create z, create web | create a, create proxy"},
		{"also with the same image, if its settings name it", "",
			"web: {image: pg, environment: {URL: 'pg://u@db:5432/x'}, " + hook + "}, db: {image: pg}, z: {image: pg}",
			"create db, create web | create z"},
		{"later ones change only its dependencies before it",
			"a: {image: a}, db: {image: db}, web: {image: app}, old: {image: old}",
			"a: {image: a2}, db: {image: db2}, new: {image: new}, web: {image: app2, depends_on: [db], " + hook + "}",
			"update db, update web | remove old, update a, create new"},
		{"what is in the way goes first",
			"a: {image: a, ports: ['80:80']}, old: {image: old, volumes: ['data:/d']}, web: {image: app}",
			"a: {image: a}, web: {image: app2, ports: ['80:80'], volumes: ['data:/d'], " + hook + "}, z: {image: z}",
			"update a, remove old, update web | create z"},
		{"without hooks, pruning is first", "old: {image: old}", "a: {image: a}", "remove old, create a"},
		{"a renamed site serves until its route has moved", "old: {image: a, " + site + "}",
			"new: {image: a, " + site + "}", "create new, move a.test, remove old"},
		{"but two services never write to its volume", "old: {image: a, volumes: ['data:/d'], " + site + "}",
			"new: {image: a, volumes: ['data:/d'], " + site + "}", "remove old, create new, move a.test"},
		{"a route moves to an earlier service", "a: {image: a}, b: {image: a, " + site + "}",
			"a: {image: a, " + site + "}, b: {image: a}", "update a, move a.test, update b"},
		{"a giver that the taker depends on keeps it meanwhile", "b: {image: a, " + site + "}",
			"a: {image: a, depends_on: [b], " + site + "}, b: {image: a}", "keep b, create a, move a.test"},
		{"all hooks follow all dependencies, and those of a new service come first",
			"a: {image: app}, c: {image: app}, db: {image: db}",
			"a: {image: app2, " + hook + "}, b: {image: app2, " + hook + "}, db: {image: db2}, " +
				"c: {image: app2, depends_on: [db], " + hook + "}, z: {image: app2}",
			"update db, create b | update a, update c | create z"},
	} {
		plan := planOver(t, loadServices(t, c.files), c.running)
		plan.o.Prune = true
		if got := stepsOf(t, plan); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

// A deploy that can be undone removes only what is in the way before it has succeeded.
func TestSafeStacksPruneLast(t *testing.T) {
	plan := planOver(t, loadServices(t, "a: {image: a, ports: ['80:80']}"),
		"old: {image: old}, port: {image: old, ports: ['80:80']}")
	plan.o.Prune, plan.safe = true, true
	want := "remove port, create a, remove old"
	if got := stepsOf(t, plan); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestRollbackFollowsTheLeadersPlan(t *testing.T) {
	var notes strings.Builder
	plan := planOver(t, &compose.Stack{Name: "s"}, "added: {image: x}, seed: {image: 'app:2'}, web: {image: 'app:2'}")
	plan.p.Err = &notes

	earlier := planOver(t, loadServices(t, "web: {image: 'app:1'}"), "")
	stepsOf(t, earlier)
	plan.history = []state.Deploy{{Number: 1, Services: earlier.wanted}}
	plan.restores = &plan.history[0]

	stayed := []state.StayedService{{Name: "s_seed", Why: "it stays as it is"}}
	plan.restoreServices(api.RollbackPlan{
		Specs:  []swarm.ServiceSpec{plan.have.services["s_seed"].Spec, earlier.wanted[0].Spec},
		Remove: []string{"s_added"}, Stayed: stayed,
	})

	if got, want := stepsOf(t, plan), "remove added, keep seed, update web"; got != want {
		t.Errorf("the steps are %q, want %q", got, want)
	}
	got := plan.request().Stayed
	if !slices.Equal(got, stayed) || notes.String() != "note: service s_seed stays as it is\n" {
		t.Errorf("the history gets %v, and the output %q, want the service that stays", got, notes.String())
	}
}

func TestChooseDeploy(t *testing.T) {
	// Each entry is good (g), failed (f), unfinished (u) or superseded while its tasks started (s), followed by the
	// number that it restores, if any.
	for history, want := range map[string]int{
		"g": 0, "g g": 1, "g f": 1, "g f u g": 1, "f g": 0, "g g g g2": 1, "g g g u2": 2, "g g g1 g": 3, "g g g1": 0,
		"g g g1 g g3": 0, "g g g g2 g g4": 1, "g s g": 1, "s g": 1,
	} {
		var all []state.Deploy
		for i, entry := range strings.Fields(history) {
			d := state.Deploy{Number: i + 1}
			_, _ = fmt.Sscan(entry[1:], &d.Restores)
			if entry[0] != 'u' {
				d.Applied = d.Applied.Add(1)
			}
			switch entry[0] {
			case 'f':
				d.Outcome = state.DeployFailed
			case 's':
				d.Outcome, d.Run = state.DeploySuperseded, &state.DeployRun{}
			}
			all = append(all, d)
		}
		if got, err := chooseDeploy(all, ""); (err != nil) != (want == 0) || (err == nil && got.Number != want) {
			t.Errorf("%s: %+v, %v; want %d", history, got, err, want)
		}
	}
}
