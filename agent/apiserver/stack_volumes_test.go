package apiserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// volumesCluster is a swarm whose nodes list the volumes in engines, and note which they are asked to delete.
type volumesCluster struct {
	*fakeCluster
	engines map[string][]state.EngineVolume
}

func (c volumesCluster) Volumes(_ context.Context, id string, req state.VolumeRequest) (state.VolumeAnswer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if req.Do == state.VolumesDiscard {
		c.asked = append(c.asked, req.Name+" "+req.ID)
		if req.Name == "shop_busy" {
			return state.VolumeAnswer{}, errors.New("it is in use by " + hidden)
		}
	}
	return state.VolumeAnswer{Volumes: c.engines[id]}, nil
}

// addVolume gives a node a volume that a task of shop has created, unless edit changes that.
func (c volumesCluster) addVolume(t *testing.T, nodeID, name string, edits ...func(*state.EngineVolume)) {
	t.Helper()
	v := state.EngineVolume{Name: name, Driver: "local", Labels: map[string]string{
		state.LabelStack: "shop", state.LabelSwarm: "swarmid", state.LabelService: "shop_db",
		state.LabelVolumeID: "id-" + name,
	}}
	for _, edit := range edits {
		edit(&v)
	}
	c.mu.Lock()
	if v.Labels[state.LabelStack] == "shop" {
		c.engines[nodeID] = append(c.engines[nodeID], v)
	}
	c.mu.Unlock()
	c.editNode(t, nodeID, func(n *state.Node) {
		n.Volumes = append(n.Volumes, state.Volume{
			Name: name, Service: "shop_db", Stack: state.VolumeCreator(&v.Volume, "swarmid"), ID: "id-" + name,
		})
		slices.SortFunc(n.Volumes, func(a, b state.Volume) int { return strings.Compare(a.Name, b.Name) })
	})
}

func (c volumesCluster) editNode(t *testing.T, id string, edit func(*state.Node)) {
	t.Helper()
	n := c.store.View().Node(id).Clone()
	edit(n)
	c.change(t, n)
}

func startVolumes(t *testing.T) (volumesCluster, *fakeNode, *client.Client) {
	t.Parallel()
	fc := volumesCluster{newFakeCluster(t), map[string][]state.EngineVolume{}}
	n := usersNode(t, fc.fakeCluster)
	n.cluster = fc
	_, c := start(t, Config{Node: n})
	return fc, n, c
}

func listStackVolumes(t *testing.T, c *client.Client) []api.StackVolume {
	t.Helper()
	listed, err := api.New(c).StackVolumes(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	return listed
}

func discard(t *testing.T, c *client.Client, volumes []api.StackVolume) (stay []api.StackVolume) {
	t.Helper()
	stay, err := api.New(c).DiscardVolumes(t.Context(), "shop", volumes)
	if err != nil {
		t.Fatal(err)
	}
	return stay
}

func discardsOf(fc volumesCluster) (names []string) {
	for _, n := range fc.store.View().Nodes() {
		for _, d := range n.Discards {
			names = append(names, n.Name()+" "+d.Name)
		}
	}
	return names
}

func TestOnlyCreatedVolumesGo(t *testing.T) {
	fc, _, c := startVolumes(t)
	without := func(label string) func(*state.EngineVolume) {
		return func(v *state.EngineVolume) { delete(v.Labels, label) }
	}
	with := func(label, value string) func(*state.EngineVolume) {
		return func(v *state.EngineVolume) { v.Labels[label] = value }
	}
	const unnamed = "shop_db.1.unnamed-aaaaaaaa"
	for _, name := range []string{"shop_data", unnamed, "shop_lent", "shop_external", "shop_slot-1"} {
		fc.addVolume(t, testNode, name)
	}
	fc.addVolume(t, testWorker, "shop_data")
	fc.addVolume(t, testNode, "of_compose", without(state.LabelStack))
	fc.addVolume(t, testNode, "of_other", with(state.LabelStack, "other"))
	fc.addVolume(t, testNode, "shop_by_hand", without(state.LabelService))
	fc.addVolume(t, testNode, "shop_of_docker", without(state.LabelSwarm))
	fc.addVolume(t, testNode, "shop_saved", with(state.LabelRestoredFrom, "shop_data"))
	fc.addVolume(t, testNode, "shop_old_copy", with(state.LabelFilled, "x"), without(state.LabelVolumeID))
	fc.addVolume(t, testNode, "shop_moved", with(state.LabelFilled, "x"))
	fc.addVolume(t, testNode, "shop_nfs", func(v *state.EngineVolume) { v.Options = map[string]string{"type": "nfs"} })
	fc.addVolume(t, testNode, "shop_open", func(v *state.EngineVolume) { v.UsedBy = []string{"editor"} })
	external := mount.Mount{Type: mount.TypeVolume, Source: "shop_external", Target: "/external"}
	db := create(t, c, stackSpec("shop", "db", withMount(external), mountAt(mount.TypeVolume, "shop_data"),
		mountAt(mount.TypeVolume, "of_compose"), mountAt(mount.TypeVolume, "of_other")))
	create(t, c, stackSpec("other", "app", mountAt(mount.TypeVolume, "shop_lent"),
		mountAt(mount.TypeVolume, "shop_slot-{{.Task.Slot}}")))

	listed := listStackVolumes(t, c)
	var got []string
	for _, v := range listed {
		got = append(got, strings.TrimSpace(v.Name+" "+v.Stays))
	}
	want := []string{
		"of_compose was not created by this stack", "of_other was not created by this stack",
		"shop_by_hand was not created by this stack", "shop_data", "shop_data", unnamed,
		"shop_external is external to service shop_db", "shop_lent is mounted by service other_app", "shop_moved",
		"shop_nfs has a driver or a device, whose data may be older than the stack",
		"shop_of_docker was not created by this stack",
		"shop_old_copy was moved or restored by version 0.5 or older, which did not record for whom",
		"shop_open is mounted by container editor", "shop_saved was restored under this name by a user",
		"shop_slot-1 is mounted by service other_app",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}

	// The leader decides again, whatever a client asks for.
	discard(t, c, listed)
	if diff := cmp.Diff([]string{"node1 shop_moved"}, discardsOf(fc)); diff != "" {
		t.Errorf("while the service exists: %s", diff)
	}
	if err := c.ServiceRemove(t.Context(), db); err != nil {
		t.Fatal(err)
	}
	stale := slices.Clone(listed)
	for i := range stale {
		stale[i].ID += "-earlier"
	}
	discard(t, c, stale)
	if got := discardsOf(fc); len(got) != 1 {
		t.Errorf("a list of earlier volumes with these names has removed %v", got)
	}
	discard(t, c, listed)
	want = []string{"node1 shop_moved", "node1 shop_data", "node1 " + unnamed, "node2 shop_data"}
	if diff := cmp.Diff(want, discardsOf(fc)); diff != "" {
		t.Error(diff)
	}
	all, _, _ := volumeCall(t, c, "GET", "", nil, "")
	for _, v := range all.Volumes {
		if v.Discarded != slices.Contains(want, v.Node+" "+v.Name) {
			t.Errorf("the list of all volumes has %+v", v)
		}
	}
}

func TestDiscardWaitsForItsNode(t *testing.T) {
	fc, _, c := startVolumes(t)
	fc.addVolume(t, testWorker, "shop_data")
	fc.editNode(t, testWorker, func(n *state.Node) { n.Status.State = swarm.NodeStateDown })
	set := &state.VolumeSet{ID: "set", Epoch: 1, Volumes: []string{"shop_data"}, Holder: testWorker,
		Keepers: []string{testNode}}
	fc.apply(t, state.Op{Action: state.Create, Object: set})
	cluster := fc.store.View().Cluster().Clone()
	cluster.LostVolumes = []state.LostVolume{
		{Name: "shop_lost", Stack: "shop", ID: "lost", Node: "gone"},
		{Name: "other_lost", Stack: "other", Node: "gone"},
	}
	fc.change(t, cluster)

	listed := listStackVolumes(t, c)
	want := []api.StackVolume{
		{Name: "shop_data", ID: "id-shop_data", NodeID: testWorker, Node: "node2", Away: true, Service: "shop_db",
			Copies: []string{"node1"}},
		{Name: "shop_lost", ID: "lost", Node: "gone"},
	}
	if diff := cmp.Diff(want, listed); diff != "" {
		t.Fatal(diff)
	}
	discard(t, c, listed)
	v := fc.store.View()
	if v.Node(testWorker).Volume("shop_data") != nil || v.VolumeSetOf("shop_data") != nil {
		t.Error("a new task would still wait for the volume, or restore it")
	}
	if retired := v.VolumeSet("set").Retired; len(retired) != 2 {
		t.Errorf("only %v delete their snapshots", retired)
	}
	if lost := v.Cluster().LostVolumes; len(lost) != 1 || lost[0].Name != "other_lost" {
		t.Errorf("lost volumes: %+v", lost)
	}

	fc.editNode(t, testWorker, func(n *state.Node) { n.Status.State = swarm.NodeStateReady })
	polltest.Until(t, "the deletion", func() bool { return fc.store.View().Node(testWorker).Discards[0].Done })
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if diff := cmp.Diff([]string{"shop_data id-shop_data"}, fc.asked); diff != "" {
		t.Error(diff)
	}
}

func TestMovingVolumeStays(t *testing.T) {
	fc, _, c := startVolumes(t)
	fc.addVolume(t, testWorker, "shop_data")
	fc.apply(t, state.Op{Action: state.Create, Object: &state.VolumeSet{
		ID: "set", Epoch: 1, Volumes: []string{"shop_data"}, Holder: testWorker,
		Change: &state.HolderChange{Kind: state.ChangeMove, From: testWorker, To: testNode},
	}})
	if stay := discard(t, c, listStackVolumes(t, c)); len(stay) != 1 || !stay[0].Moving || discardsOf(fc) != nil {
		t.Errorf("%+v stay, and %v go", stay, discardsOf(fc))
	}
}

func TestDeployerRemovesVolumesIfAllowed(t *testing.T) {
	fc, n, c := startVolumes(t)
	for _, name := range []string{"shop_busy", "shop_lent"} {
		fc.addVolume(t, testWorker, name)
	}
	create(t, c, stackSpec(hidden, "app", withMount(mount.Mount{Type: "volume", Source: "shop_lent", Target: "/v"})))
	ci := addUser(t, socketOf(c), n, deployerOf("shop"))
	const list, remove = "GET /meshswarm/stacks/shop/volumes", "POST /meshswarm/stacks/shop/discard"
	body := fmt.Sprintf(`[{"Name":"shop_busy","ID":"id-shop_busy","NodeID":%q}]`, testWorker)
	if code, text := ci.do(t, remove, body); code != 403 || !strings.Contains(text, "--remove-volumes") {
		t.Errorf("without the right: %d %s", code, text)
	}

	updateUser(t, c, api.AccessUpdate{RemoveVolumes: new(true)})
	ci.want(t, "GET /meshswarm/stacks/shop_eu/volumes", 403, "stack shop_eu is for admins")
	if code, text := ci.do(t, remove, body); code != 200 {
		t.Fatalf("with the right: %d %s", code, text)
	}
	polltest.Until(t, "the node's error", func() bool { return fc.store.View().Node(testWorker).Discards[0].Err != "" })
	if _, text := ci.do(t, list, ""); strings.Contains(text, hidden) || !strings.Contains(text, "outside the stack") {
		t.Errorf("the deployer sees %s", text)
	}
	if got := listStackVolumes(t, c); !strings.Contains(got[0].Err, hidden) {
		t.Errorf("the admin sees %+v", got)
	}
}
