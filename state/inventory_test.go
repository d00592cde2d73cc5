package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const keptVolume = "db.1.unnamed-00000000"

func sampleInventory() *Inventory {
	a := &Node{
		ID: "a",
		Volumes: []Volume{
			{Name: "data", Service: "db", Slot: 1}, {Name: keptVolume, Service: "db", Slot: 1}, {Name: "moved"},
		},
		Paths: []DataPath{
			{Kind: PathKept, Path: "/cache", Volume: keptVolume, Service: "db", Slot: 1},
			{Kind: PathDirectory, Path: "/srv", Service: "web", Slot: 2, Unused: true},
			{Kind: PathDropped, Path: "/tmp", Service: "web"},
		},
		Discards: []Discard{{Name: "old", Service: "db"}},
		Claims: []Claim{
			{Service: "db", Name: "data"},
			{Service: "db", Slot: 1, Kind: PathKept, Name: "/cache"},
			{Service: "web", Slot: 2, Name: "data"},
			{Service: "web", Slot: 2, Kind: PathDirectory, Name: "/srv"},
		},
	}
	b := &Node{
		ID:      "b",
		Volumes: []Volume{{Name: "data", Service: "web", Slot: 1, Unchanged: true}, {Name: "moved"}},
		Claims:  []Claim{{Service: "web", Slot: 1, Name: "data"}, {Service: "web", Slot: 1, Name: "unreported"}},
	}

	inv := NewInventory(New().View())
	inv.SetNode("b", b)
	inv.SetNode("a", a)
	inv.SetCluster(&Cluster{LostVolumes: []LostVolume{{Name: "/mnt", Service: "db", Slot: 1}}})
	inv.SetVolumeSets([]*VolumeSet{{
		Holder: "b", Volumes: []string{"moved"}, Former: []FormerHolder{{Node: "a", Volumes: []string{"moved"}}},
	}})
	return inv
}

func describeHoldings(inv *Inventory, all []Holding) (lines []string) {
	for _, h := range all {
		line := fmt.Sprintf("%s %s", h.State, h.Name)
		if h.Node != nil {
			line += " on " + h.Node.ID
		}
		for _, c := range inv.Claimants(h) {
			line += fmt.Sprintf(", %s.%d", c.Service, c.Slot)
		}
		lines = append(lines, line)
	}
	return lines
}

func TestInventory(t *testing.T) {
	inv := sampleInventory()
	claimed := func(claims []NodeClaim) (all []Holding) {
		for _, c := range claims {
			all = append(all, inv.Claimed(c)...)
		}
		return all
	}

	const data, kept = "written data on a, db.0, web.2", "written " + keptVolume + " on a, db.1"
	const directory, seeded = "unchanged /srv on a, web.2", "unchanged data on b, web.1"
	for _, c := range []struct {
		name string
		got  []Holding
		want []string
	}{
		{"on a node", inv.On("a"), []string{data, "former moved on a", kept, directory, "discarded old on a"}},
		{"on an unknown node", inv.On("c"), nil},
		{"duplicates", inv.Named("data"), []string{data, seeded}},
		{"after a move", inv.Named("moved"), []string{"former moved on a", "written moved on b"}},
		{"a directory", inv.Named("/srv"), []string{directory}},
		{"created for a slot", inv.CreatedFor("db", 1), []string{data, kept}},
		{"lost", inv.Lost(), []string{"lost /mnt, db.1"}},
		{"claimed by a slot", claimed(inv.SlotClaims("db", 1)), []string{kept}},
		{"claimed by a service", claimed(inv.Claims("web")), []string{data, directory, seeded}},
	} {
		if d := cmp.Diff(c.want, describeHoldings(inv, c.got)); d != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, d)
		}
	}
}

// An inventory that has followed all changes equals one that was built from their result.
func TestInventoryFollowsNodes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	sample := sampleInventory().nodes["a"]
	followed, nodes := NewInventory(New().View()), map[string]*Node{}

	for step := range 200 {
		id := fmt.Sprint(random.IntN(4))
		nodes[id] = &Node{
			ID: id, Volumes: someOf(random, sample.Volumes), Paths: someOf(random, sample.Paths),
			Claims: someOf(random, sample.Claims),
		}
		if random.IntN(3) == 0 {
			delete(nodes, id)
		}
		followed.SetNode(id, nodes[id])

		built := NewInventory(New().View())
		for id, n := range nodes {
			built.SetNode(id, n)
		}

		indexes := func(inv *Inventory) string { return fmt.Sprint(inv.byName, inv.byCreator, inv.byClaimant) }
		if got, want := indexes(followed), indexes(built); got != want {
			t.Fatalf("step %d: the indexes are %s, want %s", step, got, want)
		}
	}
}

func someOf[T any](random *rand.Rand, all []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(T) bool { return random.IntN(2) == 0 })
}
