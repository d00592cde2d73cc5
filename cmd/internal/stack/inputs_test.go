package stack

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

// The files have the content "leaked" in each case.
func TestRotatedContentStays(t *testing.T) {
	config := func(id, name, data string) swarm.Secret {
		c := swarm.Secret{ID: id, Spec: swarm.SecretSpec{Data: []byte(data)}}
		c.Spec.Name = name
		if name != "c" {
			c.Spec.Labels = map[string]string{state.LabelVersionOf: "c"}
		}
		return c
	}
	retired, rotated := config("old", "c-old", "leaked"), config("new", "c", "new")

	for name, c := range map[string]struct {
		have         []swarm.Secret
		isRemembered bool
		want         string
	}{
		"the old version exists":  {have: []swarm.Secret{retired, rotated}, want: "keep c new"},
		"the old version is gone": {have: []swarm.Secret{rotated}, isRemembered: true, want: "keep c new"},
		"the stack was removed":   {isRemembered: true, want: "`meshswarm config create c FILE`"},
		"it was rotated back":     {have: []swarm.Secret{retired, config("back", "c", "leaked")}, want: "keep c back"},
		"it was never rotated":    {have: []swarm.Secret{rotated}, want: "create c-"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"Same": %t}`, c.isRemembered)
			}))
			defer server.Close()

			plan := planOver(t, loadServices(t, "a: {image: a}"), "")
			plan.have.configs = c.have
			plan.node, _ = client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
			defer plan.node.Close()

			var notes strings.Builder
			plan.p.Err = &notes

			want := swarm.SecretSpec{Name: "c", Data: []byte("leaked")}
			got := fmt.Sprint(plan.planContent(t.Context(), &stackConfigs, false, want))
			for _, step := range plan.steps {
				got = step.do + " " + step.name + " " + plan.ids["config "+plan.current["config c"]]
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}

			if c.want != "keep c new" {
				return
			}
			if err := plan.prepare(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := notes.String(); strings.Count(got, "note:") != 1 || !strings.Contains(got, "config rotate c") {
				t.Errorf("the notes are %q, want one that names the way back", got)
			}
		})
	}
}

func TestGapOfTheLastDeployRefusesNothing(t *testing.T) {
	const files, running = "a: {image: a, command: 'run ${NEVER_SET}'}", "a: {image: a, command: run fast}"
	first := planOver(t, loadServices(t, files), running)
	if err := first.checkGaps(); err == nil {
		t.Error("a new gap is accepted")
	}

	second := planOver(t, loadServices(t, files), running)
	second.o.known = first.o.noted()
	if err := second.checkGaps(); err != nil {
		t.Errorf("a recorded gap: %v", err)
	}

	filled := planOver(t, loadServices(t, running), running)
	filled.o.known, filled.o.chosen = first.o.noted(), map[string]bool{"a": true}
	if err := filled.checkGaps(); err != nil || len(filled.o.noted()) > 0 {
		t.Errorf("a deploy of the service alone has filled the gap: %v, and it records %v", err, filled.o.noted())
	}
}

func TestPruneKeepsInactiveProfiles(t *testing.T) {
	stack := loadServices(t, "a: {image: a}, tools: {image: t, profiles: [debug]}")
	plan := planOver(t, stack, "a: {image: a}, tools: {image: t}, gone: {image: g}")
	plan.o.Prune = true
	plan.choosePruned()

	if got := stepsOf(t, plan); !strings.Contains(got, "remove gone") || strings.Contains(got, "tools") {
		t.Errorf("the steps are %q, want only gone removed", got)
	}
}

func TestFailureNamesLikelyCause(t *testing.T) {
	plan := planOver(t, loadServices(t, "a: {image: a, privileged: true}, b: {image: b}"), "")
	isPrivileged := func(line string) bool { return strings.Contains(line, "privileged") }
	if a, b := plan.likelyCauses("s_a"), plan.likelyCauses("s_b"); !slices.ContainsFunc(a, isPrivileged) || b != nil {
		t.Errorf("the causes are %q for a, and %q for b", a, b)
	}
}
