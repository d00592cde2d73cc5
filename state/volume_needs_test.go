package state

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

func TestVolumeNeeds(t *testing.T) {
	const kept, cache, renewed = "db.1.unnamed-aaaaaaaa", "db.1.unnamed-bbbbbbbb", "db.1.unnamed-cccccccc"

	db := &Service{ID: "db-id"}
	db.Spec.Name = "db"
	db.Spec.Labels = map[string]string{LabelKeepUnnamed: "true"}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	for _, name := range []string{"data", "unreported", "duplicate", "used", "part-{{.Task.Slot}}"} {
		c := db.Spec.TaskTemplate.ContainerSpec
		c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeVolume, Source: name, Target: "/" + name})
	}

	here := &Node{
		ID: "here",
		Volumes: []Volume{
			{Name: "data"}, {Name: kept, Service: "db"}, {Name: cache, Service: "db"}, {Name: renewed, Service: "db"},
			{Name: "duplicate"}, {Name: "left", Service: "removed"}, {Name: "part-2"}, {Name: "used"},
		},
		Paths: []DataPath{
			{Kind: PathKept, Service: "db", Path: "/db", Volume: kept},
			{Kind: PathKept, Service: "db", Path: "/tmp", Volume: cache},
			{Kind: PathKept, Service: "db", Path: "/db", Volume: renewed, Renewal: "old"},
		},
		Claims: []Claim{{Service: "db", Name: "used"}},
	}
	other := &Node{ID: "other", Volumes: []Volume{{Name: "duplicate"}, {Name: "used"}}}
	set := &VolumeSet{ID: "set", Volumes: []string{"replicated"}, Forks: []Fork{{Node: "here", Volume: "fork"}}}
	u := NewUsage(viewWith(t, db, here, other, set))

	for _, c := range []struct {
		name                string
		isNeeded, isAwaited bool
	}{
		{"data", true, true},
		{"used", true, true},
		{"part-2", true, true},
		{kept, true, true},
		{"unreported", true, false},
		{"duplicate", true, false},
		{cache, true, false},
		{renewed, true, false},
		{"replicated", true, false},
		{"fork", true, false},
		{"left", false, false},
		{"part-x", false, false},
	} {
		needs := u.VolumeNeeds(here, []string{c.name})
		isAwaited := len(needs) == 1 && slices.Equal(needs[0].AwaitedBy, []string{"db-id"})
		if (len(needs) == 1) != c.isNeeded || isAwaited != c.isAwaited {
			t.Errorf("VolumeNeeds(%q) = %+v, want it needed: %t, awaited: %t", c.name, needs, c.isNeeded, c.isAwaited)
		}
		if got := slices.Contains(u.NeededVolumes(here), c.name); got != c.isNeeded {
			t.Errorf("NeededVolumes has %q: %t, want %t", c.name, got, c.isNeeded)
		}
	}

	db.Spec.TaskTemplate.ContainerSpec.Image = "redis"
	needs := NewUsage(viewWith(t, db, here)).VolumeNeeds(here, []string{kept})
	if len(needs) != 1 || needs[0].AwaitedBy != nil {
		t.Errorf("got %+v for the unnamed volume of Redis, want it needed, but not awaited", needs)
	}
}

func viewWith(t *testing.T, objects ...Object) View {
	t.Helper()
	var batch Batch
	for _, o := range objects {
		batch.Ops = append(batch.Ops, Op{Action: Create, Object: o})
	}

	s := New()
	if err := s.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	return s.View()
}
