package executor_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// updated is inProject for the task of an update from the image's first version to its second.
func (s *stage) updated(target string) func(*state.AssignedTask) {
	return func(at *state.AssignedTask) {
		s.inProject("1", target)(at)
		at.Task.FormerImage = at.Spec.ContainerSpec.Image
		s.inProject("2", target)(at)
	}
}

// startUnkept starts a task with the engine's own unnamed volumes, and lets it write a file. It then hands the task to
// a controller that keeps unnamed volumes, as after an upgrade.
func (s *stage) startUnkept(change func(*state.AssignedTask), file string, paths ...string) *actor {
	s.Helper()
	var assigned state.AssignedTask
	old := s.start(func(at *state.AssignedTask) {
		change(at)
		at.ServiceLabels = nil
		assigned = *at
	}, "run")
	old.do("write", file, "picture")

	assigned.ServiceLabels = s.labels
	upgraded, err := s.e.Controller(assigned)
	s.must(err)

	ctx, cancel := context.WithCancel(s.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	waiting.Go(func() { _ = upgraded.Wait(ctx) })
	s.expectPaths(paths...)

	return &actor{upgraded, s, old.id}
}

// The image has only a .gitignore in the directory.
func TestUploadsInProjectAreKept(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	first := s.start(s.inProject("1", "/srv/storage"), "run")
	first.do("write", "/srv/storage/upload", "picture")

	restarted := s.prepare(s.inProject("1", "/srv/storage"), "run")
	first.stop()
	s.must(errors.Join(restarted.Start(t.Context()), first.Remove(t.Context())))
	restarted.do("expect", "/srv/storage/upload", "picture")

	restarted.stop() // with its stack
	s.must(restarted.Remove(t.Context()))
	s.start(s.updated("/srv/storage"), "run").do("expect", "/srv/storage/upload", "picture")
}

// 0.7 started the task with a volume that would have ended with it.
func TestUploadsInProjectAreAdopted(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	old := s.startUnkept(s.inProject("1", "/srv/storage"), "/srv/storage/upload", "kept /srv/storage unused=false")
	old.do("expect", "/srv/storage/upload", "picture")

	next := s.prepare(s.updated("/srv/storage"), "run")
	old.stop()
	s.must(errors.Join(old.Remove(t.Context()), next.Start(t.Context())))

	next.do("expect", "/srv/storage/upload", "picture")
	next.do("expect", "/srv/storage/.gitignore", "*")
}

func TestUploadsBelowOmittedMountAreAdopted(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	omitted := func(at *state.AssignedTask) {
		s.image("1", "/srv/storage")(at)
		at.Spec.ContainerSpec.User = "" // the image's files belong to root
		at.Spec.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeVolume, Target: "/srv/storage", VolumeOptions: &mount.VolumeOptions{}},
		}
	}
	old := s.startUnkept(omitted, "/srv/storage/upload", "kept /srv/storage unused=false")

	next := s.prepare(omitted, "run")
	old.stop()
	s.must(errors.Join(old.Remove(t.Context()), next.Start(t.Context())))

	next.do("expect", "/srv/storage/upload", "picture")
}

func TestBuildCacheFollowsTheImage(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	for _, dir := range []string{"node_modules", ".next"} {
		t.Run(dir, func(t *testing.T) {
			s, target := newStage(t, keepsAll()), "/srv/"+dir
			s.start(s.inProject("1", target), "run").do("write", target+"/cache", "compiled")

			next := s.start(s.updated(target), "run")

			next.do("expect", target+"/module", "2")
			next.expectStartFirst(true)
		})
	}
}

func TestUnwrittenVolumeInProjectFollowsTheImage(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	s.start(s.inProject("1", "/srv/www"), "run").stop()

	s.start(s.updated("/srv/www"), "run").do("expect", "/srv/www/module", "2")
}

func TestNewImageFilesUnderWrittenVolume(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	s.labels[state.LabelStack] = "shop"
	old := s.start(s.inProject("1", "/srv/www"), "run")
	old.do("write", "/srv/www/upload", "picture")

	at := workertest.NewTask("run")
	at.Task.ServiceName, at.ServiceLabels = s.service, s.labels
	s.updated("/srv/www")(&at)
	refused, err := s.e.Controller(at)
	s.must(err)
	err = refused.Prepare(t.Context())
	s.must(refused.Remove(t.Context()))
	if err == nil || errors.Is(err, worker.ErrTemporary) || !strings.Contains(err.Error(), "--renew-anon-volumes") {
		t.Fatalf("preparing the update gives %v, want a refusal that names --renew-anon-volumes", err)
	}
	old.do("expect", "/srv/www/upload", "picture")
	old.stop()

	rolledBack := s.start(s.inProject("2", "/srv/www"), "run")
	rolledBack.do("expect", "/srv/www/upload", "picture")
	rolledBack.stop()

	s.labels[state.LabelUnnamedGeneration] = "1"
	s.start(s.updated("/srv/www"), "run").do("expect", "/srv/www/module", "2")
}
