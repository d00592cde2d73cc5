package state

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/portrange/portrangetest"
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
	level := feature.PortRanges.Level()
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

// Managers of 0.5 would take the ends of a range for two ports.
func TestRangesWaitForTheirLevel(t *testing.T) {
	level := feature.PortRanges.Level() - 1
	all := everythingWithPorts(level, portrangetest.Ports("udp", "ingress", 1000, 1100))
	var b Batch
	for _, o := range all {
		b.Ops = append(b.Ops, Op{Action: Create, Object: o})
	}
	entry, err := b.Encode(level)
	if err != nil {
		t.Fatal(err)
	}
	snapshot, err := snapshotOf(all)
	if err != nil {
		t.Fatal(err)
	}
	for _, data := range [][]byte{entry, snapshot} {
		first, inner := bytes.Count(data, []byte(`"TargetPort":1000,`)), bytes.Count(data, []byte(`"TargetPort":1050,`))
		if first == 0 || inner != first {
			t.Errorf("%d of %d lists have all their ports", inner, first)
		}
	}
}
