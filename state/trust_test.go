package state

import (
	"errors"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

// A batch whose decision was based on an object is refused if that object has changed.
func TestVerify(t *testing.T) {
	s := New()
	mustApply(t, s, create(&Cluster{ID: "c"}))
	read := s.View().Cluster().Modified
	verify := Op{Action: Verify, Object: &Cluster{}, Expected: read}
	mustApply(t, s, verify, create(&Node{ID: "n1"}))
	if got := s.View().Cluster().Modified; got != read {
		t.Errorf("verifying changed the object: %d, was %d", got, read)
	}
	batch := Batch{Ops: []Op{verify}}
	data, err := batch.Encode(Level)
	if err != nil {
		t.Fatal(err)
	}
	if back, err := DecodeBatch(data); err != nil || back.Ops[0].Action != Verify || back.Ops[0].Expected != read {
		t.Errorf("%+v, %v", back, err)
	}
	mustApply(t, s, update(&Cluster{ID: "c2"}, read))
	if err := apply(t, s, verify, create(&Node{ID: "n2"})); !errors.Is(err, ErrSequence) || s.View().Node("n2") != nil {
		t.Errorf("%v, %v", err, s.View().Node("n2"))
	}
	if err := apply(t, New(), verify); !errors.Is(err, ErrNotFound) {
		t.Error(err)
	}
}

// Keys and join requests have one owner; one ready node at a time changes its key.
func TestNodeClaims(t *testing.T) {
	node := func(id string, ready bool, m MeshIdentity, request string) *Node {
		n := &Node{ID: id, Mesh: m, Request: request}
		if ready {
			n.Status.State = swarm.NodeStateReady
		}
		return n
	}
	s := New()
	mustApply(t, s, create(node("a", true, MeshIdentity{PublicKey: "k1", NextKey: "k2"}, "r1")))
	for name, n := range map[string]*Node{
		"key":          node("b", false, MeshIdentity{PublicKey: "k1"}, ""),
		"next key":     node("b", false, MeshIdentity{PublicKey: "k2"}, ""),
		"turn":         node("b", true, MeshIdentity{PublicKey: "k3", NextKey: "k4"}, ""),
		"join request": node("b", false, MeshIdentity{}, "r1"),
	} {
		if err := apply(t, s, create(n)); !errors.Is(err, ErrTaken) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// A node that is down has no claim on the turn to change its key, and does not wait for it.
	mustApply(t, s, create(node("b", false, MeshIdentity{PublicKey: "k3", NextKey: "k4"}, "r2")))
	a := s.View().Node("a").Clone()
	a.Mesh = MeshIdentity{PublicKey: "k2"}
	mustApply(t, s, update(a, a.Modified))
	b := s.View().Node("b").Clone()
	b.Status.State = swarm.NodeStateReady
	mustApply(t, s, update(b, b.Modified), create(node("c", true, MeshIdentity{PublicKey: "k1"}, "")))
}
