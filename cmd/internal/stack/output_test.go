package stack

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

func TestNoteAppearsWhenItsCauseIsNew(t *testing.T) {
	var known []string
	for i, c := range []struct {
		notes           []string
		dryRun, partial bool
		want            string
	}{
		{notes: []string{"c.yaml:3: one", "two"}, want: "c.yaml:3: one,two"},
		{notes: []string{"c.yaml:9: one", "two", "three"}, want: "three"},
		{notes: []string{"two"}, dryRun: true, want: "two"},
		{notes: []string{"two"}, partial: true},
		{notes: []string{"three"}},
		{notes: []string{"two", "three"}, want: "two"},
	} {
		var said strings.Builder
		p, o := &command.Program{Err: &said}, &Options{DryRun: c.dryRun}
		if c.partial {
			o.chosen = map[string]bool{}
		}
		o.isHolding = true
		for _, text := range c.notes {
			o.note(p, "%s", text)
		}
		o.releaseNotes(p, known)
		got := strings.TrimSuffix(strings.NewReplacer("note: ", "", "\n", ",").Replace(said.String()), ",")
		if got != c.want {
			t.Errorf("deploy %d: %q, want %q", i+1, got, c.want)
		}
		if !c.dryRun {
			known = o.noted()
		}
	}
}

func TestInterruptionsAreAnnounced(t *testing.T) {
	const site = "x-web: 'a.test:80'"
	kept := state.NodePath{Kind: state.PathKept, Path: "/db", Service: "s_a"}
	for name, c := range map[string]struct {
		keys  string
		paths []state.NodePath
		// stopFirst is api.Stats.StopFirst.
		stopFirst []string
		isDown    bool
		want      string
	}{
		"a site":             {keys: site},
		"with a volume":      {keys: site + ", volumes: ['data:/up']", want: "because it writes to /up; meanwhile"},
		"with unnamed data":  {keys: site, paths: []state.NodePath{kept}, want: "because it has data in /db"},
		"with a VOLUME":      {keys: site + ", volumes: [/db]", stopFirst: []string{"a"}, want: "may save data in /db"},
		"with its own order": {keys: site + ", deploy: {update_config: {order: stop-first}}", want: "is stop-first"},
		"a database":         {keys: "volumes: ['data:/db']", want: "s_a, because it writes to /db\n"},
		"a worker":           {keys: "user: x", want: "a service without a site stops first"},
		"one of two":         {keys: "deploy: {replicas: 2}"},
		"both of two":        {keys: "deploy: {replicas: 2, update_config: {parallelism: 0}}", want: "interrupts s_a"},
		"nothing runs":       {keys: "user: x", isDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			version := func(n int) string { return fmt.Sprintf("a: {image: 'a:%d', %s}", n, c.keys) }
			deploy := deployCase{files: version(2), running: version(1)}
			deploy.stats = api.Stats{Paths: c.paths, StopFirst: c.stopFirst}
			if !c.isDown {
				deploy.runsOn = []string{"n1"}
			}
			plan, said := deploy.plan(t)
			have := plan.have.services["s_a"]
			stackdefaults.New().Apply(&have.Spec, stackdefaults.OfServices)
			planAndExplain(t, plan)
			said.Reset()
			plan.printInterruptions(t.Context())
			if said.Len() > 0 {
				t.Errorf("a deploy printed %q, which only a dry run should", said)
			}

			plan.o.DryRun = true
			plan.printInterruptions(t.Context())
			if !strings.Contains(said.String(), c.want) || (c.want == "" && said.Len() > 0) {
				t.Errorf("%q, want %q", said, c.want)
			}
		})
	}
}

func TestRenameHints(t *testing.T) {
	const site, volume = "image: a, x-web: 'a.test:80'", ", volumes: ['data:/data']"
	for name, c := range map[string]struct{ files, running, stack, want string }{
		"a service":       {"b: {" + site + "}", "a: {" + site + "}", "s", "without downtime"},
		"one with data":   {"b: {" + site + volume + "}", "a: {" + site + volume + "}", "s", "requests fail meanwhile"},
		"the project":     {"a: {" + site + "}", "", "old", "run `meshswarm deploy old`"},
		"another project": {"b: {" + site + "}", "", "old", "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			plan := planOver(t, loadServices(t, c.files), c.running)
			holder := swarm.Service{Spec: plan.have.services["s_a"].Spec}
			holder.Spec.Name = c.stack + "_a"
			holder.Spec.Labels = map[string]string{compose.LabelStack: c.stack}
			plan.have.all = []swarm.Service{holder}
			taken := reason.Public("taken").With(reason.Reason{Code: reason.TakenByService, ID: holder.Spec.Name})
			hints := plan.renameHints([]api.Refusal{api.NewRefusal(0, taken.Err())})
			if got := fmt.Sprint(errors.Join(hints...)); !strings.Contains(got, c.want) {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

func TestServiceThatStaysIsNamed(t *testing.T) {
	for want, inactive := range map[string][]string{"--prune removes it": nil, "profile is not enabled": {"s_a"}} {
		plan, said := deployCase{files: "b: {image: web}", running: "a: {image: db}"}.plan(t)
		plan.stack.Inactive = inactive

		plan.noteLeftOver()
		if got := said.String(); !strings.HasPrefix(got, "note: service s_a ") || !strings.Contains(got, want) {
			t.Errorf("got %q, want a note with %q", got, want)
		}
	}
}

func TestRenamedDirectory(t *testing.T) {
	for files, warns := range map[string]bool{"a: {image: 'db:2'}": true, "a: {image: db}, b: {image: db}": false} {
		plan, said := deployCase{files: files}.plan(t)
		old := loadServices(t, "a: {image: 'db:1'}").Services[0].Spec
		old.Name, old.Labels[compose.LabelStack] = "old_a", "old"
		plan.have.all = []swarm.Service{{Spec: old}}
		plan.o.files = &compose.Project{NamedByDir: true}
		if err := plan.warnOfTwin(t.Context()); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(said.String(), "`meshswarm deploy old`") != warns {
			t.Errorf("%s: %q", files, said)
		}
	}
}
