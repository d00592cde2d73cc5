package state

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func storeAt(t *testing.T, level int) *Store {
	s := New()
	mustApply(t, s, create(&Cluster{ID: "swarm", Level: level}))
	return s
}

// largeDeploy returns a deploy of 4 MiB that repeats nothing.
func largeDeploy(number int, seed byte) *Deploy {
	d := &Deploy{Stack: "shop", Number: number, Run: &DeployRun{Phase: PhaseQueued}}
	random, value := rand.NewChaCha8([32]byte{seed}), make([]byte, 32<<10)
	for i := range 64 {
		_, _ = random.Read(value)
		spec := swarm.ServiceSpec{Name: fmt.Sprint("s", i)}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Env: []string{fmt.Sprintf("V=%x", value)}}
		d.Services = append(d.Services, DeployedService{Spec: spec})
	}
	return d
}

func split(t *testing.T, s *Store, ops ...Op) []Batch {
	t.Helper()
	batches, err := Batch{Ops: ops, Time: t0}.Split(s.View())
	if err != nil {
		t.Fatal(err)
	}
	return batches
}

// replicate applies batches as log entries, and returns their size.
func replicate(s *Store, batches ...Batch) (size int, _ error) {
	for _, b := range batches {
		data, err := b.Encode(s.View().Level())
		if err == nil {
			b, err = DecodeBatch(data)
		}
		if err == nil {
			err = s.ApplyOwn(s.Index()+1, b)
		}
		if err != nil {
			return size, err
		}
		size += len(data)
	}
	return size, nil
}

func mustReplicate(t *testing.T, s *Store, ops ...Op) int {
	t.Helper()
	size, err := replicate(s, split(t, s, ops...)...)
	if err != nil {
		t.Fatal(err)
	}
	return size
}

func countParts(s *Store) int { return len(s.View().ByIDPrefix(KindPart, "", 0)) }

func TestDeployInParts(t *testing.T) {
	s, want := storeAt(t, Level), largeDeploy(1, 1)
	whole := mustReplicate(t, s, create(want))
	d := s.View().Deploys("shop")[0].Clone()
	if !SameJSON(d.Services, want.Services) || d.Modified != s.Index() {
		t.Fatal("the store has another deploy than the one that was split")
	}

	d.User, d.Run.Phase = "ada", PhaseRunning // before and after the specs
	if step := mustReplicate(t, s, update(d, d.Modified)); step > whole/10 {
		t.Errorf("a step writes %d bytes, and the whole deploy %d", step, whole)
	}
	if again := mustReplicate(t, s, create(largeDeploy(2, 1))); again > whole/10 {
		t.Errorf("the same specs again take %d bytes, and at first %d", again, whole)
	}
	if unused := s.View().UnusedParts(); len(unused) > 0 {
		t.Errorf("%d parts of an earlier version remain", len(unused))
	}

	restored := New()
	if err := restored.Restore(strings.NewReader(dump(t, s))); err != nil {
		t.Fatal(err)
	}
	if !SameJSON(restored.View().Deploys(""), s.View().Deploys("")) || dump(t, restored) != dump(t, s) {
		t.Error("a snapshot changes the deploys")
	}

	mustReplicate(t, restored, Op{Action: Delete, Object: d})
	if err := New().Restore(strings.NewReader(dump(t, restored))); err != nil {
		t.Errorf("a deploy has taken the parts of another with it: %v", err)
	}
	small := restored.View().Deploys("shop")[0].Clone()
	small.Services = nil
	mustReplicate(t, restored, update(small, small.Modified))
	if n := countParts(restored); n > 0 {
		t.Errorf("%d parts remain without a large deploy", n)
	}
}

func TestAbandonedParts(t *testing.T) {
	s := storeAt(t, Level)
	batches := split(t, s, create(largeDeploy(1, 1)))
	last := len(batches) - 1
	if _, err := replicate(s, batches[:last]...); err != nil {
		t.Fatal(err)
	}
	unused := s.View().UnusedParts()
	if len(unused) == 0 || len(unused) != countParts(s) {
		t.Fatalf("%d of %d parts are unused", len(unused), countParts(s))
	}
	collect := Op{Action: Delete, Object: unused[0]}
	mustApply(t, s, collect)
	if _, err := replicate(s, batches[last]); !errors.Is(err, ErrNotFound) || len(s.View().Deploys("")) > 0 {
		t.Errorf("a deploy that lacks a part: %v", err)
	}
	if size := mustReplicate(t, s, create(largeDeploy(1, 1))); size > 2*maxPart {
		t.Errorf("the second attempt writes %d bytes, although only one part is missing", size)
	}
	if err := apply(t, s, collect); !errors.Is(err, ErrSequence) {
		t.Errorf("deleting a part of a deploy: %v", err)
	}
}

// The changes that are committed with a deploy's progress need no room in its entry, but keep their own limit.
func TestServicesBesideDeploy(t *testing.T) {
	sized := func(id string, size int) Op {
		s := service(id, id)
		s.Spec.Labels = map[string]string{"text": strings.Repeat(id, size)}
		return create(s)
	}
	s := storeAt(t, Level)
	mustReplicate(t, s, sized("a", MaxBatch-4<<10), sized("b", MaxBatch-4<<10), create(&Deploy{Stack: "s", Number: 1}))
	if got := s.View().ServiceByName("b"); got == nil || len(got.Spec.Labels["text"]) != MaxBatch-4<<10 {
		t.Error("a service is missing or incomplete")
	}
	if n := countParts(s); n > 0 {
		t.Errorf("%d parts remain", n)
	}
	tooLarge := split(t, s, sized("c", MaxBatch), create(&Deploy{Stack: "s", Number: 2}))
	if _, err := replicate(s, tooLarge...); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a service that exceeds a line of a snapshot: %v", err)
	}
}

// TestPartsFormat: logs and snapshots keep their meaning.
func TestPartsFormat(t *testing.T) {
	const entry = "\x06" + `{"Time":"2023-11-14T22:13:20Z","Ops":[` +
		`{"Action":"create","Kind":"deploy","Key":"shop/0000000001","Parts":["a","b"]}]}`
	const line = `{"Kind":"deploy","Parts":["a","b"],"Object":{"Stack":"shop","Number":1,"Version":{"Index":3},` +
		`"CreatedAt":"2023-11-14T22:13:20Z","UpdatedAt":"2023-11-14T22:13:20Z","Modified":3}}`
	s := storeAt(t, Level)
	mustApply(t, s, create(&Part{ID: "a", Data: []byte(`{"Stack":"shop","Num`)}),
		create(&Part{ID: "b", Data: []byte(`ber":1,"User":"ada"}`)}))
	b, err := DecodeBatch([]byte(entry))
	if err != nil {
		t.Fatal(err)
	}
	if again, err := b.Encode(Oldest); err != nil || string(bytes.TrimSpace(again[1:])) != entry[1:] {
		t.Errorf("the entry is now %q: %v", again, err)
	}
	if err := s.Apply(s.Index()+1, b); err != nil || s.View().Deploys("shop")[0].User != "ada" {
		t.Fatalf("the deploy is not read from its parts: %v", err)
	}
	if snapshot := dump(t, s); !strings.Contains(snapshot, line) {
		t.Errorf("the snapshot is now\n%s", snapshot)
	}
}
