package control

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

// imageStore is a store with records of images, and a clock.
type imageStore struct {
	*state.Store
	t        *testing.T
	proposer *rafttest.Proposer
	now      time.Time
}

func newImageStore(t *testing.T, objects ...state.Object) *imageStore {
	s := &imageStore{Store: state.New(), t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	s.proposer = rafttest.NewProposer(s.Store)
	for _, o := range append(objects, &state.Cluster{ID: "swarm"}) {
		if err := s.propose([]state.Op{{Action: state.Create, Object: o}}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func (s *imageStore) propose(ops []state.Op) error {
	_, err := s.proposer.Propose(s.t.Context(), state.Batch{Ops: ops, Time: s.now})
	return err
}

func imageID(n int) string { return fmt.Sprintf("sha256:%064d", n) }

func (s *imageStore) opsFor(n int, origin state.ImageOrigin, tag string) []state.Op {
	return imageOps(s.View(), api.ImageEvent{Image: state.Image{
		ID: imageID(n), Origin: origin, NodeID: "node", At: s.now, Names: []string{tag},
		Tags: map[string]time.Time{tag: s.now},
	}}, s.now)
}

func (s *imageStore) record(n int, origin state.ImageOrigin, tag string) {
	s.t.Helper()
	s.now = s.now.Add(time.Second)
	if err := s.propose(s.opsFor(n, origin, tag)); err != nil {
		s.t.Fatal(err)
	}
}

func TestTagMovesBetweenRecords(t *testing.T) {
	s := newImageStore(t)
	s.record(1, state.ImageBuilt, "app:1")
	s.record(2, state.ImageDeployBuilt, "app:1")
	if old := s.View().Image(imageID(1)); s.View().Image("app:1").ID != imageID(2) || len(old.Tags) > 0 {
		t.Errorf("the tag has not moved: %+v", old)
	}
	s.record(1, state.ImageDeployBuilt, "app:1")
	if got := s.View().Image("app:1"); got.ID != imageID(1) || got.Origin != state.ImageBuilt {
		t.Errorf("a deploy has made the user's image its own: %+v", got)
	}
	s.record(2, state.ImageLoaded, "mine:1")
	if got := s.View().Image("mine:1"); got.Origin != state.ImageLoaded {
		t.Errorf("a user's tag does not protect a deploy's image: %+v", got)
	}
	for _, tag := range []string{"app:1", "new:1"} {
		first, second := s.opsFor(len(s.View().Images())+1, state.ImageBuilt, tag), s.opsFor(99, state.ImageBuilt, tag)
		if s.propose(first) != nil || s.propose(second) == nil {
			t.Errorf("two builds at once have both got %s", tag)
		}
	}
}

func TestImageRecordsExpire(t *testing.T) {
	inHistory := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}}}
	s := newImageStore(t, &state.Deploy{Stack: "shop", Number: 1, Services: []state.DeployedService{{Spec: inHistory}}})
	s.record(1, state.ImageDeployBuilt, "web:1")
	s.record(2, state.ImageDeployBuilt, "web:2")
	s.record(3, state.ImageBuilt, "mine:1")
	s.record(4, state.ImageBuilt, "mine:1")
	s.now = s.now.Add(keepImageRecord)
	s.record(5, state.ImageDeployBuilt, "web:5")
	var left []string
	for _, i := range s.View().Images() {
		left = append(left, i.ID)
	}
	if want := []string{imageID(1), imageID(4), imageID(5)}; !slices.Equal(left, want) {
		t.Errorf("left are %v, want %v", left, want)
	}

	for n := range maxImageNames + 1 {
		s.record(4, state.ImageBuilt, fmt.Sprint("mine:", n))
	}
	if got := s.View().Image(imageID(4)); len(got.Names) != maxImageNames || len(got.Tags) != maxImageNames {
		t.Errorf("a record has %d names and %d tags", len(got.Names), len(got.Tags))
	}
}
