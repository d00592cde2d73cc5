package state

import (
	"maps"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
)

func TestEffectiveSwap(t *testing.T) {
	var d swarm.NodeDescription
	d.Engine.Plugins = []swarm.PluginDescription{NoLimit(LimitSwap)}
	for value, want := range map[string][]string{"0": {optionSwap}, "1G": {optionSwap}, "-1": nil} {
		labels := map[string]string{LabelSwap: value, LabelSwappiness: "1"}
		spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: maps.Clone(labels)}}
		got, ignored := EffectiveSpec(spec, &d)
		if !slices.Equal(ignored, want) || len(got.ContainerSpec.Labels) != 2-len(want) ||
			!maps.Equal(spec.ContainerSpec.Labels, labels) {
			t.Errorf("%s: ignores %q, leaves %v of %v", value, ignored, got.ContainerSpec.Labels,
				spec.ContainerSpec.Labels)
		}
	}
}

func TestEffectiveUlimits(t *testing.T) {
	var d swarm.NodeDescription
	d.Engine.Plugins = []swarm.PluginDescription{NoLimit(LimitUlimits)}
	spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Ulimits: []*container.Ulimit{{Name: "nofile"}}}}
	got, ignored := EffectiveSpec(spec, &d)
	if len(got.ContainerSpec.Ulimits) != 0 || len(spec.ContainerSpec.Ulimits) != 1 {
		t.Errorf("leaves %v of %v", got.ContainerSpec.Ulimits, spec.ContainerSpec.Ulimits)
	}
	if len(ignored) != 1 || !IsDispensable(ignored[0]) {
		t.Errorf("ignores %q, want one option that refuses no service", ignored)
	}
}

func FuzzParseSwap(f *testing.F) {
	for _, value := range []string{"0", "-1", "512M", "", "101", "1e30", "NaN", "8192P"} {
		f.Add(value, value)
		f.Add(value, "0")
	}
	f.Fuzz(func(t *testing.T, size, swappiness string) {
		s, err := ParseSwap(map[string]string{LabelSwap: size, LabelSwappiness: swappiness})
		if err == nil && (*s.Bytes < -1 || *s.Bytes > 1<<60 || *s.Swappiness < 0 || *s.Swappiness > 100) {
			t.Errorf("%q, %q: %d, %d", size, swappiness, *s.Bytes, *s.Swappiness)
		}
	})
}
