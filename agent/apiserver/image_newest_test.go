package apiserver

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// tagHistory has the records that steps such as "prod 1" leave: the deploy of a stack builds image 1 as api:latest.
// "user" builds or tags it by hand, "refused" builds it for prod without a deploy, and "rollback" returns prod to it.
type tagHistory struct {
	images  []*state.Image
	deploys []*state.Deploy
}

func (h *tagHistory) add(step string, at time.Time) {
	const tag = "api:latest"
	who, digit, _ := strings.Cut(step, " ")
	id := idOf(digit)
	unique, _ := imagename.Unique(tag, id)

	if who == "prod" || who == "rollback" {
		d := &state.Deploy{CreatedAt: at, Services: make([]state.DeployedService, 1)}
		d.Services[0].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: unique}
		h.deploys = append(h.deploys, d)
		if who == "rollback" {
			d.Restores = 1
			return
		}
	}

	for _, other := range h.images {
		delete(other.Tags, tag)
	}
	index := slices.IndexFunc(h.images, func(i *state.Image) bool { return i.ID == id })
	if index < 0 {
		index = len(h.images)
		h.images = append(h.images, &state.Image{
			ID: id, Origin: state.ImageDeployBuilt, Names: []string{unique, tag}, Tags: map[string]time.Time{},
		})
	}

	i := h.images[index]
	i.At = at
	i.Tags[tag] = at
	if who == "user" {
		i.Origin = state.ImageBuilt
		return
	}
	i.Tags[unique] = at
	i.Builds = map[string]state.ImageBuild{unique: {Stack: strings.Replace(who, "refused", "prod", 1), At: at}}
}

func TestNewestImageOfStack(t *testing.T) {
	for steps, want := range map[string]string{
		"prod 1, prod 2":                          "2",
		"prod 1, refused 2":                       "2",
		"prod 1, prod 2, rollback 1":              "2",
		"staging 1":                               "",
		"prod 1, staging 2":                       "1",
		"prod 1, user 2":                          "2",
		"prod 1, user 2, staging 3":               "2",
		"user 1, prod 2, staging 3":               "2",
		"prod 1, staging 2, user 2":               "2",
		"prod 1, prod 2, staging 2, staging 3":    "2",
		"prod 1, prod 2, staging 1":               "2",
		"prod 1, staging 2, user 2, staging 2":    "1",
		"staging 1, staging 2, prod 1, staging 2": "1",
	} {
		var h tagHistory
		for i, step := range strings.Split(steps, ", ") {
			h.add(step, time.Unix(int64(i+1), 0))
		}

		got := ""
		if newest := newestImageOf(h.images, h.deploys, "prod", "api:latest"); newest != nil {
			got = newest.ID[len(newest.ID)-1:]
		}
		if got != want {
			t.Errorf("after %s, prod gets image %q, want %q", steps, got, want)
		}
	}
}

func TestNewestBuild(t *testing.T) {
	s := newRecordingSwarm(t)
	var h tagHistory
	h.add("prod 1", time.Unix(1, 0))
	h.add("staging 2", time.Unix(2, 0))
	for _, i := range h.images {
		s.cluster.apply(t, state.Op{Action: state.Create, Object: i})
	}

	for _, c := range []struct{ stack, id, otherStack string }{
		{"prod", idOf("1"), "staging"}, {"staging", idOf("2"), ""}, {"new", "", "staging"},
	} {
		known, err := api.New(s.Client).NewestBuild(t.Context(), c.stack, "api")
		id := ""
		if known.Image != nil {
			id = known.Image.Descriptor.Digest.String()
		}
		if err != nil || id != c.id || known.OtherStack != c.otherStack {
			t.Errorf("stack %s gets %q, past the build of %q (%v), want %+v", c.stack, id, known.OtherStack, err, c)
		}
	}
}

// A build does not count as made from a base that got its tag while the build ran.
func TestBaseThatMovesDuringBuild(t *testing.T) {
	for name, c := range map[string]struct {
		tagged time.Duration
		want   string
	}{"before the build": {-time.Second, idOf("1")}, "during the build": {time.Second, ""}} {
		s := newRecordingSwarm(t)
		own := api.New(s.Client)
		b := api.Build{Stack: "shop", Tags: []string{"app"}, Bases: []string{"base:1"}, Inputs: "files"}
		plan, err := own.PlanBuild(t.Context(), b)
		if err != nil {
			t.Fatal(err)
		}

		s.cluster.apply(t, state.Op{Action: state.Create, Object: &state.Image{
			ID: idOf("2"), Origin: state.ImageBuilt, Tags: map[string]time.Time{"base:1": plan.At.Add(c.tagged)},
		}})
		b.Planned = plan.At
		if _, err := own.TagBuild(t.Context(), idOf("1"), b); err != nil {
			t.Fatal(err)
		}
		if plan, err := own.PlanBuild(t.Context(), b); err != nil || plan.Same != c.want {
			t.Errorf("%s: the same build is %q (%v), want %q", name, plan.Same, err, c.want)
		}
	}
}
