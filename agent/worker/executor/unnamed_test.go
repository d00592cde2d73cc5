package executor_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func TestSiteStopsFirstOnce(t *testing.T) {
	t.Parallel()
	site := func(t *testing.T) *stage {
		labels := keepsAll()
		labels[state.LabelWeb] = "shop.test:80"
		return newStage(t, labels)
	}
	t.Run("saves when it stops", func(t *testing.T) {
		s := site(t)
		old := s.start(s.image("1", "/data"), "dump", "/data/db", "retained")
		old.expectStartFirst(false)
		next := s.prepare(s.image("2", "/data"), "run")
		old.stop()
		s.must(next.Start(t.Context()))
		next.do("expect", "/data/db", "retained")
	})
	t.Run("ignores the stop signal", func(t *testing.T) {
		s := site(t)
		old := s.start(func(at *state.AssignedTask) {
			s.image("1", "/data")(at)
			at.Spec.ContainerSpec.StopGracePeriod = new(time.Second)
		}, "stubborn", "/ready")
		polltest.Eventually(t, time.Minute, "the task ignores signals", func() error {
			return s.e.Exec(t.Context(), old.id, []string{"/program", "print", "/ready"})
		})
		old.expectStartFirst(false)
		next := s.prepare(s.image("2", "/data"), "run")
		old.stop()
		s.must(errors.Join(next.Start(t.Context()), old.Remove(t.Context())))
		next.expectStartFirst(true)
		s.prepare(s.image("1", "/data"), "run").expectStartFirst(true)
	})
	for name, target := range map[string]string{"dependencies": "/srv/node_modules", "an empty build": "/srv/dist"} {
		t.Run(name, func(t *testing.T) {
			s := site(t)
			s.start(s.inProject("1", target), "run").expectStartFirst(true)
		})
	}
}

// The reader stands for the container that follows a database's WAL, which outlives the database's tasks.
func TestReaderHoldsNoTaskBack(t *testing.T) {
	s := newStage(t, keepsAll())

	old := s.start(s.image("1", "/data"), "run")
	old.do("write", "/data/db", "row")
	kept, err := s.e.UnnamedVolumes(t.Context(), old.id)
	s.must(err)
	old.stop()

	s.start(func(at *state.AssignedTask) {
		s.image("1", "/data")(at)
		at.Task.Hook = true
		at.Spec.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeVolume, Source: kept[0], Target: "/data", ReadOnly: true},
		}
	}, "run")

	s.start(s.image("1", "/data"), "run").do("expect", "/data/db", "row")
}

func TestUnnamedVolumeWithOptionsIsKept(t *testing.T) {
	s := newStage(t, keepsAll())
	withOptions := func(at *state.AssignedTask) {
		s.image("1", "/www")(at)
		at.Spec.ContainerSpec.Mounts[0].VolumeOptions = &mount.VolumeOptions{
			NoCopy: true, Labels: map[string]string{"owner": "ada"},
		}
	}

	old := s.start(withOptions, "run")
	s.expectPaths("kept /www unused=true")
	if err := s.e.Exec(t.Context(), old.id, []string{"/program", "print", "/www/index"}); err == nil {
		t.Error("the volume has the image's files")
	}

	old.do("write", "/www/upload", "photo")
	kept, err := s.e.UnnamedVolumes(t.Context(), old.id)
	s.must(err)
	old.stop()

	s.start(withOptions, "run").do("expect", "/www/upload", "photo")
	if v, err := s.n.api.VolumeInspect(t.Context(), kept[0]); err != nil || v.Labels["owner"] != "ada" {
		t.Errorf("the volume has the labels %v (%v), want the mount's", v.Labels, err)
	}
}

// inProject mounts the project at /srv, and an unnamed volume below it.
func (s *stage) inProject(version, target string) func(*state.AssignedTask) {
	return func(at *state.AssignedTask) {
		s.image(version, target)(at)
		s.seeded("code=1", "")(at)
		c := at.Spec.ContainerSpec
		c.User = "" // the image's files belong to root
		c.Mounts[0].Target, c.Secrets[0].File.Name = "/srv", "/srv"
		c.Mounts[1] = mount.Mount{Type: mount.TypeVolume, Target: target}
	}
}

// A move removes the containers of ended tasks together with their volume.
func TestRemovedVolumeLeavesNoBuildCaches(t *testing.T) {
	s := newStage(t, keepsAll())
	old := s.start(s.inProject("1", "/srv/node_modules"), "run")
	caches, err := s.e.UnnamedVolumes(t.Context(), old.id)
	if err != nil || len(caches) != 1 || state.IsKept(caches[0]) {
		t.Fatalf("its unnamed volumes: %v (%v)", caches, err)
	}
	old.stop()
	s.must(s.e.RemoveVolume(t.Context(), s.service, true))
	if _, err := s.n.api.VolumeInspect(t.Context(), caches[0]); !errdefs.IsNotFound(err) {
		t.Errorf("the volume with the image's files: %v", err)
	}
}

func TestEmptyUnnamedVolumeEnds(t *testing.T) {
	t.Parallel()
	for _, writes := range []bool{false, true} {
		for _, prunes := range []bool{false, true} {
			t.Run(fmt.Sprintf("writes=%v,prunes=%v", writes, prunes), func(t *testing.T) {
				s := newStage(t, keepsAll())
				last := s.start(s.image("1", "/data"), "run")
				if writes {
					last.do("write", "/data/upload", "picture")
				}
				last.stop()
				if prunes { // as 0.5 has left it
					id, err := s.e.Container(t.Context(), last.id)
					s.must(errors.Join(err, s.n.api.ContainerRemove(t.Context(), id, container.RemoveOptions{})))
				}
				s.must(last.Remove(t.Context()))
				if prunes {
					_, _, err := s.e.PruneVolumes(t.Context(), false, nil, func(v *volume.Volume) bool {
						return v.Labels[state.LabelService] == s.service
					})
					s.must(err)
				}
				if left := s.engineVolumes(t.Context()); (len(left) == 1) != writes {
					t.Errorf("left: %v", left)
				}
			})
		}
	}
}
