package apiserver

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestVolumeWarnings(t *testing.T) {
	fc, c := startManager(t)
	for id, volumes := range map[string][]state.Volume{
		testNode:   {{Name: "both", Service: "a", Slot: 1}, {Name: "one", Service: "a", Slot: 1}, {Name: "seed"}},
		testWorker: {{Name: "both"}},
	} {
		n := fc.store.View().Node(id).Clone()
		n.Volumes = volumes
		fc.change(t, n)
	}
	three := swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(3))}}
	const elsewhere = "volume one is only on node1: a task of service"
	for _, tt := range []struct {
		name, volume string
		readOnly     bool
		mode         swarm.ServiceMode
		labels       map[string]string
		pin, want    string
	}{
		{name: "follows", volume: "one"},
		{name: "apart", volume: "one", pin: "node2", want: "gets a new, empty volume one of its own"},
		{name: "beside", volume: "one", pin: "node1"},
		{name: "reads-apart", volume: "one", pin: "node2", readOnly: true},
		{name: "seed-apart", volume: "seed", pin: "node2"},
		{name: "kv1", volume: "kv", pin: "node1"},
		{name: "kv2", volume: "kv", pin: "node2", want: "gets a new, empty volume kv of its own"},
		{name: "creates", volume: "new"},
		{name: "reads-later", volume: "new", readOnly: true},
		{name: "misspelled", volume: "onf", readOnly: true, want: "no node has volume onf"},
		{name: "external", volume: "ong", labels: map[string]string{state.LabelStack: "s"}, want: "no node has"},
		{name: "copies", volume: "both", want: "volume both is on node1, node2, each with its own files"},
		{name: "replicas", volume: "one", mode: three, want: elsewhere},
		{name: "seeded", volume: "seed", mode: three},
		{name: "global", volume: "one", mode: swarm.ServiceMode{Global: &swarm.GlobalService{}}, want: elsewhere},
		{name: "cache", volume: "one", labels: map[string]string{state.LabelVolumeWait: "0s"}, want: elsewhere},
	} {
		s := spec(tt.name,
			withMount(mount.Mount{Type: mount.TypeVolume, Source: tt.volume, Target: "/v", ReadOnly: tt.readOnly}))
		s.Mode, s.Labels = tt.mode, tt.labels
		if tt.pin != "" {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==" + tt.pin}}
		}
		made, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
		got := strings.Join(made.Warnings, "\n")
		if err != nil || !strings.Contains(got, tt.want) || (tt.want == "" && got != "") {
			t.Errorf("%s: %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
	// An update warns of what it changes, once.
	for _, want := range []int{1, 0} {
		s := fc.store.View().ServiceByName("follows").Clone()
		s.Spec.Mode = three
		done, err := c.ServiceUpdate(t.Context(), s.ID, s.Version, s.Spec, swarm.ServiceUpdateOptions{})
		if err != nil || len(done.Warnings) != want {
			t.Errorf("three replicas: %q, %v; want %d warnings", done.Warnings, err, want)
		}
	}
}

// A removed node's volumes are recorded until a user gives them up.
func TestLostVolumes(t *testing.T) {
	fc, c := startManager(t)
	create(t, c, spec("db", withMount(mount.Mount{Type: mount.TypeVolume, Source: "pg", Target: "/v"})))
	n := fc.store.View().Node(testWorker).Clone()
	n.Volumes = []state.Volume{{Name: "pg", Created: time.Unix(1000, 0).UTC()}, {Name: "unused"}}
	fc.change(t, n)
	if err := c.NodeRemove(t.Context(), testWorker, swarm.NodeRemoveOptions{Force: true}); err != nil {
		t.Fatal(err)
	}
	lost := fc.store.View().Cluster().LostVolumes
	if len(lost) != 1 || lost[0].Name != "pg" || lost[0].Service != "db" || lost[0].Node != "node2" {
		t.Fatalf("lost: %+v", lost)
	}
	// The volume that a user names counts, however old it is.
	volumeCall(t, c, "POST", "/create", url.Values{"node": {"node1"}}, `{"Name":"pg"}`)
	named := &state.Node{ID: testNode, Volumes: []state.Volume{{Name: "pg"}}}
	other := &state.Node{ID: "other", Volumes: named.Volumes}
	if now := fc.store.View().Cluster().LostVolumes[0]; lost[0].ReplacedBy(named) || !now.ReplacedBy(named) ||
		now.ReplacedBy(other) {
		t.Errorf("after volume create: %+v", fc.store.View().Cluster().LostVolumes)
	}
	_, code, text := volumeCall(t, c, "DELETE", "/pg", url.Values{"force": {"1"}}, "")
	if lost := fc.store.View().Cluster().LostVolumes; code != 204 || len(lost) > 0 {
		t.Errorf("volume rm --force: %d %s, %+v", code, text, lost)
	}
}
