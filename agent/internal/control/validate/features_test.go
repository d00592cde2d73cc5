package validate

import (
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/devices"
	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/raft/state"
)

func viewAt(t *testing.T, level int) state.View {
	t.Helper()
	store := state.New()
	create := state.Op{Action: state.Create, Object: &state.Cluster{ID: "swarm", Level: level}}
	if err := store.Apply(1, state.Batch{Ops: []state.Op{create}}); err != nil {
		t.Fatal(err)
	}
	return store.View()
}

func labelled(key, value string) *state.Service {
	s := &state.Service{}
	s.Spec.Labels = map[string]string{key: value}
	return s
}

// A misspelt label in the table would never be refused.
func TestLabelsOfFeaturesExist(t *testing.T) {
	documented := documentedLabels(t)
	for _, f := range feature.All() {
		for _, entry := range slices.Concat(f.Labels, f.Settings) {
			key, _, _ := strings.Cut(entry, "=")
			if _, found := documented[key]; !found {
				t.Errorf("%s: the manual has no label %s", f, key)
			}
		}
	}
}

func TestLabelsWaitForTheirLevels(t *testing.T) {
	for _, c := range []struct {
		key, value string
		level      int
	}{
		{state.LabelPublish + "80/tcp", "::1", 2},
		{state.LabelSchedule, "@daily", 3},
		{state.LabelVolumeCopies, "0", 3},
		{state.LabelVolumeOffSite, "bucket", 3},
		{state.LabelWeb, "a.test:80,http,log", 3},
		{state.LabelWeb, "*.a.test:80", 4},
		{state.LabelUpdateOrder, state.OrderAuto, 4},
		{state.LabelSwap, "0", 4},
		{state.LabelSwappiness, "0", 4},
		{state.LabelSharedBinds, "true", 4},
		{state.LabelVolumeOffSiteEvery, "1h", 4},
		{state.LabelVolumeOffSiteKeep, "3", 4},
		{state.LabelWeb, "a.test:80,hsts,max-body=1m", 5},
		{state.LabelProbe, "false", 5},
		{state.LabelHabits, "names,peers", 5},
		{state.LabelVolumeBackup, "false", 5},
		{state.LabelVolumePlacement, "shared", 5},
		{devices.Label, "/dev/dri", 6},
		{devices.ProblemsLabel, "[]", 6},
		{state.LabelWeb, "a.test:80,rate=10/m", 6},
	} {
		s, older := labelled(c.key, c.value), viewAt(t, c.level-1)
		if ServiceFeatures(older, s, nil) == nil || ServiceFeatures(older, s, labelled("team", "shop")) == nil {
			t.Errorf("%s=%s is accepted below level %d", c.key, c.value, c.level)
		}
		if err := ServiceFeatures(older, s, s); err != nil {
			t.Errorf("a service that already has %s cannot be updated: %v", c.key, err)
		}
		if err := ServiceFeatures(viewAt(t, c.level), s, nil); err != nil {
			t.Errorf("at level %d: %v", c.level, err)
		}
	}
}

func TestTaskLabelsWaitOnContainersToo(t *testing.T) {
	for _, key := range state.TaskLabels {
		s := &state.Service{}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{key: "private"}}
		err := ServiceFeatures(viewAt(t, 2), s, labelled(key, "another"))
		if err == nil || !strings.Contains(err.Error(), key) || strings.Contains(err.Error(), "private") {
			t.Errorf("%s: %v", key, err)
		}
	}
}
