package defaults

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	site      = state.LabelWeb + "=a.test:80 "
	order     = state.LabelUpdateOrder + "=auto "
	probe     = state.LabelProbe + "=true "
	perNode   = state.LabelVolumePlacement + "=per-node "
	shared    = state.LabelVolumePlacement + "=shared "
	unnamed   = state.LabelKeepUnnamed + "=true "
	habitsOf4 = state.LabelHabits + "=names,slow-start "
	habitsOf5 = state.LabelHabits + "=names,slow-start,peers,binds "
	// What each release gives a service with one replica and no site.
	of4 = habitsOf4 + unnamed
	of5 = habitsOf5 + unnamed + shared + state.LabelUnnamedGeneration + "=0 "
)

// service returns a service with labels, which are separated by spaces.
func service(labels string) *swarm.ServiceSpec {
	spec := &swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "a", Labels: map[string]string{}}}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	for label := range strings.FieldsSeq(labels) {
		key, value, _ := strings.Cut(label, "=")
		spec.Labels[key] = value
	}
	return spec
}

// redeploy returns the stack and the spec after a deploy of file over the service have.
func redeploy(level int, record *state.StackRecord, have, file *swarm.ServiceSpec) (Stack, *swarm.ServiceSpec) {
	next := *file
	next.Labels = maps.Clone(file.Labels)
	s := Existing(level, record, map[string]*swarm.ServiceSpec{"a": have}, map[string]*swarm.ServiceSpec{"a": &next})
	s.Apply(&next, OfServices)
	return s, &next
}

// The numbers of released versions mean what those versions gave a new service.
func TestNewStack(t *testing.T) {
	for level, want := range map[int]string{
		0: unnamed, 3: unnamed, 4: of4 + order, 5: of5 + order + probe, 6: of5 + order + probe,
	} {
		spec := service(site)
		New(level).Apply(spec, OfServices)
		if d := cmp.Diff(service(site+want).Labels, spec.Labels); d != "" {
			t.Errorf("level %d (-want +got):\n%s", level, d)
		}
	}
}

func TestDeploysOverOlderService(t *testing.T) {
	for _, c := range []struct {
		name, deployed string
		files          []string
		want           string
	}{
		{"of 0.3", "", []string{"", ""}, ""},
		{"of 0.4", of4, []string{"", ""}, of4},
		{"a later site brings no order", of5, []string{"", site}, of5 + site},
		{"a site that it had keeps both", of5 + site + order + probe, []string{site}, of5 + site + order + probe},
		{"a label that was in the files goes", of5 + order, []string{order, ""}, of5},
		{"a label of unknown origin stays", of5 + perNode, []string{"", ""}, of5 + perNode},
		{"opting in ends the exception", of4, []string{"", shared, ""}, of4 + shared},
		{"an explicit label wins", of5, []string{perNode}, of5 + perNode},
	} {
		t.Run(c.name, func(t *testing.T) {
			var record *state.StackRecord
			have := service(c.deployed)
			for _, file := range c.files {
				var s Stack
				s, have = redeploy(state.Level, record, have, service(file))
				record = &s.StackRecord
			}
			if d := cmp.Diff(service(c.want).Labels, have.Labels); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestExceptionsEndWithTheirService(t *testing.T) {
	s, _ := redeploy(state.Level, nil, service(""), service(""))
	again := service("")
	others := map[string]*swarm.ServiceSpec{"b": service(of5)}
	Existing(state.Level, &s.StackRecord, others, map[string]*swarm.ServiceSpec{"a": again}).Apply(again, OfServices)
	if d := cmp.Diff(service(of5).Labels, again.Labels); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// An upgrade tells users to add labels by hand, and the next deploy must not take them away.
func TestLabelAddedByHandStays(t *testing.T) {
	s, _ := redeploy(state.Level, nil, service(of4), service(""))
	_, next := redeploy(state.Level, &s.StackRecord, service(of5+order), service(""))
	if d := cmp.Diff(service(of5+order).Labels, next.Labels); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// anyFile draws a service as a Compose file may describe it.
func anyFile(t *rapid.T) *swarm.ServiceSpec {
	labels := []string{site, order, perNode, state.LabelProbe + "=false ", state.LabelHabits + "=names ",
		state.LabelKeepUnnamed + "=false "}
	spec := service(strings.Join(rapid.SliceOf(rapid.SampledFrom(labels)).Draw(t, "labels"), ""))
	spec.UpdateConfig = rapid.SampledFrom([]*swarm.UpdateConfig{
		nil, {Order: swarm.UpdateOrderStartFirst}, {FailureAction: swarm.UpdateFailureActionRollback},
	}).Draw(t, "update")
	spec.Mode = rapid.SampledFrom([]swarm.ServiceMode{
		{}, {Replicated: &swarm.ReplicatedService{Replicas: new(uint64(3))}}, {ReplicatedJob: &swarm.ReplicatedJob{}},
	}).Draw(t, "mode")
	return spec
}

// Whichever release has created a service, an unchanged deploy keeps its labels. Adopting gives it those of a new
// service, and Lacks knows beforehand whether that adds any.
func TestUnchangedUntilAdopted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		file := anyFile(t)
		created := func(s Stack) *swarm.ServiceSpec {
			spec := *file
			spec.Labels = maps.Clone(file.Labels)
			s.Apply(&spec, OfServices)
			return &spec
		}
		have := created(New(rapid.IntRange(3, 5).Draw(t, "creator")))
		if rapid.Bool().Draw(t, "by docker") {
			have = file
		}
		level := rapid.IntRange(5, state.Level).Draw(t, "level")
		s, first := redeploy(level, nil, have, file)
		s, second := redeploy(level, &s.StackRecord, first, file)
		if d := cmp.Diff(have.Labels, first.Labels) + cmp.Diff(have.Labels, second.Labels); d != "" {
			t.Fatalf("an unchanged deploy (-before +after):\n%s", d)
		}
		adopted := created(s.Adopted())
		if d := cmp.Diff(created(New(state.Level)).Labels, adopted.Labels); d != "" {
			t.Fatalf("(-new +adopted):\n%s", d)
		}
		var gains []*Default
		for _, d := range OfServices {
			if d.isIn(adopted) && !d.isIn(have) && d.Matters(have) {
				gains = append(gains, d)
			}
		}
		if lacks := s.Lacks(second); !slices.Equal(gains, lacks) {
			t.Fatalf("it lacks %d defaults, and gains %d", len(lacks), len(gains))
		}
	})
}
