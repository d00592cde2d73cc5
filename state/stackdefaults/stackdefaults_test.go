package stackdefaults

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/state"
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
	// What a stored service of 0.4 or 0.5 has, with one replica and no site.
	of4 = habitsOf4 + unnamed
	of5 = habitsOf5 + ofData
	// What every deploy adds.
	ofData = unnamed + shared + state.LabelUnnamedGeneration + "=0 "
)

// service returns a service with labels, which are separated by spaces.
func service(labels string) *swarm.ServiceSpec {
	spec := &swarm.ServiceSpec{Name: "a", Labels: map[string]string{}}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	for label := range strings.FieldsSeq(labels) {
		key, value, _ := strings.Cut(label, "=")
		spec.Labels[key] = value
	}
	return spec
}

// redeploy returns the stack and the spec after a deploy of file over the service have.
func redeploy(record *state.StackRecord, have, file *swarm.ServiceSpec) (Stack, *swarm.ServiceSpec) {
	next := *file
	next.Labels = maps.Clone(file.Labels)
	s := Existing(record, map[string]*swarm.ServiceSpec{"a": have}, map[string]*swarm.ServiceSpec{"a": &next})
	s.Apply(&next, OfServices)
	return s, &next
}

// The stored numbers keep their meaning.
func TestNumbers(t *testing.T) {
	for _, number := range []int{5, 6} {
		s := Existing(&state.StackRecord{Defaults: number}, nil, nil)
		spec := service(site)
		s.Apply(spec, OfServices)
		if d := cmp.Diff(service(site+of5+order+probe).Labels, spec.Labels); d != "" {
			t.Errorf("number %d (-want +got):\n%s", number, d)
		}

		for _, d := range []*Default{SafeDeploys, ProjectPaths, Devices} {
			if got, want := s.Has(d), number == 6; got != want {
				t.Errorf("number %d has %s: %t, want %t", number, d.Name, got, want)
			}
		}
	}
}

// A stored record may name a default that the table no longer has.
func TestUnknownException(t *testing.T) {
	record := &state.StackRecord{Defaults: 5, Exceptions: map[string]map[string]string{"a": {"adaptive-copies": ""}}}
	s, next := redeploy(record, service(of5), service(""))
	if d := cmp.Diff(service(of5).Labels, next.Labels); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if lacks := s.Lacks(next); len(lacks) > 0 {
		t.Errorf("the service lacks %s", lacks[0].Name)
	}
}

func TestDeploysOverOlderService(t *testing.T) {
	for _, c := range []struct {
		name, deployed string
		files          []string
		want           string
	}{
		{"of 0.3", "", []string{"", ""}, ofData},
		{"of 0.4", of4, []string{"", ""}, of4 + ofData},
		{"a later site brings no order", of5, []string{"", site}, of5 + site},
		{"a site that it had keeps both", of5 + site + order + probe, []string{site}, of5 + site + order + probe},
		{"a label that was in the files goes", of5 + order, []string{order, ""}, of5},
		{"a label of unknown origin stays", of5 + perNode, []string{"", ""}, of5 + perNode},
		{"opting in ends the exception", of5 + perNode, []string{"", shared, ""}, of5},
		{"an explicit label wins", of5, []string{perNode}, of5 + perNode},
	} {
		t.Run(c.name, func(t *testing.T) {
			var record *state.StackRecord
			have := service(c.deployed)
			for _, file := range c.files {
				var s Stack
				s, have = redeploy(record, have, service(file))
				record = &s.StackRecord
			}
			if d := cmp.Diff(service(c.want).Labels, have.Labels); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestExceptionsEndWithTheirService(t *testing.T) {
	s, _ := redeploy(nil, service(""), service(""))
	again := service("")
	others := map[string]*swarm.ServiceSpec{"b": service(of5)}
	Existing(&s.StackRecord, others, map[string]*swarm.ServiceSpec{"a": again}).Apply(again, OfServices)
	if d := cmp.Diff(service(of5).Labels, again.Labels); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// An upgrade tells users to add labels by hand, and the next deploy must not take them away.
func TestLabelAddedByHandStays(t *testing.T) {
	s, _ := redeploy(nil, service(of4), service(""))
	_, next := redeploy(&s.StackRecord, service(of5+order), service(""))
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

// lackedByStored has the defaults that the stored services of earlier releases may lack.
var lackedByStored = [][]*Default{
	nil,
	{Probes, peers, binds, SharedVolumes, ImageVolumes},
	{Probes, peers, binds, SharedVolumes, ImageVolumes, unnamedVolumes},
	{Probes, peers, binds, SharedVolumes, ImageVolumes, Order, names, slowStart},
}

// Whichever release has created a service, an unchanged deploy adds only the labels that protect data. Adopting gives
// it those of a new service, and Lacks knows beforehand whether that adds any.
func TestUnchangedUntilAdopted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		file := anyFile(t)
		created := func(s Stack) *swarm.ServiceSpec {
			spec := *file
			spec.Labels = maps.Clone(file.Labels)
			s.Apply(&spec, OfServices)
			return &spec
		}
		have := created(New())
		for _, d := range rapid.SampledFrom(lackedByStored).Draw(t, "lacked") {
			if !d.isGiven(file) {
				d.Set(have.Labels, "")
			}
		}
		if rapid.Bool().Draw(t, "by docker") {
			have = file
		}
		s, first := redeploy(nil, have, file)
		s, second := redeploy(&s.StackRecord, first, file)
		have = &swarm.ServiceSpec{Labels: maps.Clone(have.Labels), Mode: have.Mode,
			TaskTemplate: have.TaskTemplate}
		New().Apply(have, []*Default{SharedVolumes, unnamedVolumes, ImageVolumes})
		if d := cmp.Diff(have.Labels, first.Labels) + cmp.Diff(have.Labels, second.Labels); d != "" {
			t.Fatalf("an unchanged deploy (-before +after):\n%s", d)
		}
		adopted := created(s.Adopted())
		if d := cmp.Diff(created(New()).Labels, adopted.Labels); d != "" {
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
