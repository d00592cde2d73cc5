package state

import (
	"reflect"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

// setPorts sets every list of published ports below v, wherever a type has one.
func setPorts(v reflect.Value, ports []swarm.PortConfig) {
	switch {
	case v.Type() == reflect.TypeFor[swarm.PortStatus]() || !v.CanSet(): // a task's status has no ranges
	case v.Type() == reflect.TypeOf(ports):
		v.Set(reflect.ValueOf(ports))
	case v.Kind() == reflect.Pointer && !v.IsNil():
		setPorts(v.Elem(), ports)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			setPorts(field, ports)
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			setPorts(v.Index(i), ports)
		}
	}
}

func everythingWithPorts(level int, ports []swarm.PortConfig) []Object {
	all := everything()
	all[0].(*Cluster).Level = level
	for _, o := range all {
		setPorts(reflect.ValueOf(o).Elem(), ports)
	}
	return all
}

func TestRangesAreStoredShort(t *testing.T) {
	const most = 128 << 10 // a single list of the ports takes ten times as much
	level := Level
	all := everythingWithPorts(level, portrangetest.Coturn("ingress"))
	var b Batch
	for _, o := range all {
		b.Ops = append(b.Ops, Op{Action: Create, Object: o})
	}
	entry, err := b.Encode(level)
	if err != nil || len(entry) > most {
		t.Fatalf("the entry has %d bytes: %v", len(entry), err)
	}
	decoded, err := DecodeBatch(entry)
	if err != nil {
		t.Fatal(err)
	}
	snapshot, err := snapshotOf(all)
	if err != nil || len(snapshot) > most {
		t.Fatalf("the snapshot has %d bytes: %v", len(snapshot), err)
	}
	restored, err := objectsIn(snapshot)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range everythingWithPorts(level, portrangetest.Coturn("ingress")) {
		versions := map[string]Object{"encoded": all[i], "decoded": decoded.Ops[i].Object, "restored": restored[i]}
		for how, got := range versions {
			if !reflect.DeepEqual(got, want) {
				t.Errorf("the %s %s has changed", how, want.Kind())
			}
		}
	}
}

// Entries and snapshots of earlier levels list single ports, even if two of them look like the ends of a range.
func TestEarlierLevelsHaveNoRanges(t *testing.T) {
	ports := portrangetest.Ports("udp", "ingress", 1000, 1100)
	service := &Service{ID: "s"}
	service.Endpoint.Ports = ports
	entry, err := Batch{Ops: []Op{{Action: Create, Object: service}}}.Encode(Level)
	if err != nil {
		t.Fatal(err)
	}

	short := portrange.Pack(ports)
	for level, want := range map[byte]int{firstPackedLevel: len(ports), firstPackedLevel - 1: len(short)} {
		entry[0] = level
		b, err := DecodeBatch(entry)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(b.Ops[0].Object.(*Service).Endpoint.Ports); got != want {
			t.Errorf("level %d has %d ports, want %d", level, got, want)
		}
	}
}
