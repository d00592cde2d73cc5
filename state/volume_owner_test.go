package state

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
)

func TestSettle(t *testing.T) {
	old, next := Volume{Name: "db", Stack: "shop", ID: "1"}, Volume{Name: "db", Stack: "shop", ID: "2"}
	for _, tt := range []struct {
		name             string
		reported         Volume
		done             bool
		visible, pending int
	}{
		{name: "the discarded volume is hidden", reported: old, pending: 1},
		{name: "also in a report from before its deletion", reported: old, done: true, pending: 1},
		{name: "its successor is not", reported: next, visible: 1, pending: 1},
		{name: "the entry ends after the deletion", reported: next, done: true, visible: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			report := []Volume{tt.reported}
			n := &Node{
				Volumes: report, Paths: []DataPath{{Volume: "db"}},
				Discards: []Discard{{Name: "db", Stack: "shop", ID: "1", Done: tt.done}},
			}
			SettleDiscards(n)
			if len(n.Volumes) != tt.visible || len(n.Paths) != tt.visible || len(n.Discards) != tt.pending {
				t.Errorf("volumes %v, paths %v, discards %v", n.Volumes, n.Paths, n.Discards)
			}
			if report[0] != tt.reported {
				t.Error("the report, which its session keeps, has changed")
			}
		})
	}
}

func TestInTheWay(t *testing.T) {
	n := &Node{Discards: []Discard{
		{Name: "data-2"}, {Name: "shop_db.1.unnamed-aaaaaaaa", Service: "shop_db"},
		{Name: "data-1", Service: "shop_db"}, {Name: "shop_web.1.unnamed-aaaaaaaa", Service: "shop_web"},
	}}
	c := &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data-{{.Task.Slot}}"}}}
	got := DiscardsInTheWay(n, &Task{ServiceName: "shop_db", Slot: 2}, c, nil)
	if diff := cmp.Diff(n.Discards[:2], got); diff != "" {
		t.Error(diff)
	}
}
