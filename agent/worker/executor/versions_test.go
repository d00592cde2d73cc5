package executor_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

func dirEntry(name string) tar.Header {
	return tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755}
}

func fileEntry(name, content string) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Linkname: content}
}

// stage is a node with one service. The ID of a seed is a list of NAME=CONTENT.
type stage struct {
	*testing.T
	e       *executor.Executor
	n       *node
	service string
	labels  map[string]string
}

func newStage(t *testing.T, labels map[string]string) *stage {
	t.Parallel()
	n := newNode(t, engine(t), func(c *executor.Config) {
		ownHost(c)
		c.Content = func(_ context.Context, _ string, _ state.Kind, id string) ([]byte, form, error) {
			entries := []tar.Header{dirEntry(".")}
			for file := range strings.FieldsSeq(id) {
				name, content, _ := strings.Cut(file, "=")
				entries = append(entries, fileEntry(name, content))
				if name == "untracked" {
					projectfiles.Mark(&entries[0], projectfiles.Marks{Origin: projectfiles.Tracked})
					projectfiles.Mark(&entries[len(entries)-1], projectfiles.Marks{Origin: projectfiles.Untracked})
				} else if name == "incomplete" {
					terms := projectfiles.Terms{Incomplete: true}
					projectfiles.Mark(&entries[0], projectfiles.Marks{Origin: projectfiles.Tracked, Terms: terms})
				}
			}
			var archive bytes.Buffer
			w := tar.NewWriter(&archive)
			err := errors.Join(writeEntries(w, entries), w.Close())
			return archive.Bytes(), state.PlainContent, err
		}
	})
	s := &stage{T: t, n: n, e: n.life(t), service: "test-" + state.NewID(), labels: labels}
	t.Cleanup(func() {
		for _, name := range s.engineVolumes(context.Background()) {
			_ = n.api.VolumeRemove(context.Background(), name, true)
		}
	})
	return s
}

func (s *stage) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *stage) engineVolumes(ctx context.Context) (names []string) {
	own := filters.NewArgs(filters.Arg("label", state.LabelService+"="+s.service))
	list, err := s.n.api.VolumeList(ctx, volume.ListOptions{Filters: own})
	s.must(err)
	for _, v := range list.Volumes {
		names = append(names, v.Name)
	}
	return names
}

// actor is a prepared task.
type actor struct {
	worker.Controller
	s  *stage
	id string
}

func (s *stage) prepare(change func(*state.AssignedTask), args ...string) *actor {
	s.Helper()
	at := workertest.NewTask(args...)
	at.Task.ServiceName, at.ServiceLabels = s.service, maps.Clone(s.labels)
	change(&at)
	c, err := s.e.Controller(at)
	s.must(err)
	s.Cleanup(func() { _ = c.Remove(context.Background()) })
	s.must(c.Prepare(s.Context()))
	return &actor{c, s, at.Task.ID}
}

func (s *stage) start(change func(*state.AssignedTask), args ...string) *actor {
	s.Helper()
	a := s.prepare(change, args...)
	s.must(a.Start(s.Context()))
	if args[0] == "dump" {
		polltest.Eventually(s.T, time.Minute, "the task handles signals", func() error {
			if !strings.Contains(output(s.T, s.e, a.id), "ready") {
				return errors.New("it is not ready")
			}
			return nil
		})
	}
	return a
}

func (a *actor) do(args ...string) {
	a.s.Helper()
	a.s.must(a.s.e.Exec(a.s.Context(), a.id, append([]string{"/program"}, args...)))
}

func (a *actor) stop() {
	a.s.Helper()
	a.s.must(a.Shutdown(a.s.Context()))
}

func (a *actor) expectStartFirst(want bool) {
	a.s.Helper()
	if hasData, err := a.s.e.HasVolumes(a.s.Context(), a.id); err != nil || hasData == want {
		a.s.Errorf("the task counts as having data: %v (%v)", hasData, err)
	}
}

// expectPaths waits for the service's paths, and returns the volume of the first.
func (s *stage) expectPaths(want ...string) (volume string) {
	s.Helper()
	polltest.Eventually(s.T, time.Minute, "the node reports its paths", func() error {
		paths, err := s.e.DataPaths(s.Context())
		paths = slices.DeleteFunc(paths, func(p state.DataPath) bool { return p.Service != s.service })
		slices.SortFunc(paths, func(a, b state.DataPath) int { return strings.Compare(string(a.Kind), string(b.Kind)) })
		var got []string
		for _, p := range paths {
			got = append(got, fmt.Sprintf("%s %s unused=%v", p.Kind, p.Path, p.Unused))
			volume = paths[0].Volume
		}
		if err != nil || !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q (%v)", got, want, err)
		}
		return nil
	})
	return volume
}

func (s *stage) expectVolume(unchanged bool) {
	s.Helper()
	polltest.Eventually(s.T, time.Minute, "the node reports one volume", func() error {
		all, err := s.e.DataVolumes(s.Context())
		all = slices.DeleteFunc(all, func(v state.Volume) bool { return v.Service != s.service })
		if err != nil || len(all) != 1 || all[0].Name != s.service || all[0].Unchanged != unchanged {
			return fmt.Errorf("%+v (%v)", all, err)
		}
		return nil
	})
}

// expectCompared has the node compare the volume now, which it lists only if it is changed.
func (s *stage) expectCompared(listed int) {
	s.Helper()
	if found, err := s.e.CompareVolume(s.Context(), s.service); err != nil || len(found) != listed {
		s.Errorf("the comparison lists %v (%v), want %d", found, err, listed)
	}
}

// seeded mounts the service's volume at /app, or one file of it at /app.conf.
func (s *stage) seeded(files, subpath string) func(*state.AssignedTask) {
	return func(at *state.AssignedTask) {
		labels := map[string]string{state.LabelProjectPath: "./app", state.LabelSeeded: "true"}
		m := mount.Mount{Type: mount.TypeVolume, Source: s.service, Target: "/app",
			VolumeOptions: &mount.VolumeOptions{NoCopy: true, Subpath: subpath, Labels: labels}}
		if subpath != "" {
			m.Target, labels[state.LabelSeeded] = "/app.conf", state.SeededFile
		}
		c := at.Spec.ContainerSpec
		c.User = "1234:99"
		c.Mounts = []mount.Mount{m, {Type: mount.TypeTmpfs, Target: "/app/tmp/cache"}}
		c.Secrets = []*swarm.SecretReference{{SecretID: files, SecretName: "seed",
			File: &swarm.SecretReferenceFileTarget{Name: m.Target, Mode: state.SeedMode}}}
	}
}

func TestSeededVolume(t *testing.T) {
	s := newStage(t, nil)
	first := s.start(s.seeded("code=1 conf=1", ""), "run")
	first.do("lock", "/app")
	second := s.start(s.seeded("code=2 conf=1", ""), "run")
	second.expectStartFirst(true)
	first.do("expect", "/app/code", "1")
	second.do("expect", "/app/code", "2")
	s.expectVolume(true)

	first.stop()
	s.must(first.Remove(t.Context()))
	s.expectVolume(true)
	if left := s.engineVolumes(t.Context()); len(left) != 1 {
		t.Errorf("the old version was not removed: %v", left)
	}

	s.expectCompared(0)
	second.do("write", "/app/conf", "task")
	second.do("write", "/app/upload", "picture")
	s.expectCompared(1)
	s.expectVolume(false)
	third := s.prepare(s.seeded("code=3 conf=3", ""), "run")
	third.expectStartFirst(false)
	if err := third.Start(t.Context()); !errors.Is(err, worker.ErrOldTasksRun) {
		t.Fatalf("beside the old task: %v", err)
	}
	second.do("expect", "/app/code", "2")
	second.stop()
	s.must(third.Start(t.Context()))
	third.do("expect", "/app/code", "3")
	third.do("expect", "/app/conf", "task")
	third.do("expect", "/app/upload", "picture")
	s.expectPaths("conflict /app/conf unused=false")
	found, err := s.e.Check(t.Context(), state.NodeCheck{Volumes: []string{s.service}})
	if changed := found.ChangedFiles[s.service]; err != nil || len(changed) != 2 || changed["conf"] == "" {
		t.Errorf("changed files: %v (%v)", changed, err)
	}

	third.stop()
	s.must(s.e.RemoveVolume(t.Context(), s.service, true))
	if left := s.engineVolumes(t.Context()); len(left) != 0 {
		t.Errorf("after its removal: %v", left)
	}
}

// A volume from a snapshot has no record. Its seed's files are still not taken for a task's.
func TestRestoredSeedIsNoChange(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, nil)
	first := s.start(s.seeded("logo=1", ""), "run")
	first.do("write", "/app/upload", "picture")
	first.stop()
	s.must(os.RemoveAll(filepath.Join(s.n.cfg.Dir, "seeds")))
	found, err := s.e.Check(t.Context(), state.NodeCheck{Volumes: []string{s.service}})
	changed := found.ChangedFiles[s.service]
	_, hasLogo := changed["logo"]
	if _, hasUpload := changed["upload"]; err != nil || hasLogo || !hasUpload {
		t.Errorf("changed files: %v (%v)", changed, err)
	}
}

// A restored volume with an older seed, such as a database's configuration file, holds no data once it is updated.
func TestRestoredOlderSeed(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, nil)
	first := s.start(s.seeded("conf=1", "conf"), "run")
	first.stop()
	s.must(first.Remove(t.Context()))
	s.must(os.RemoveAll(filepath.Join(s.n.cfg.Dir, "seeds")))
	s.start(s.seeded("conf=2", "conf"), "run").do("expect", "/app.conf", "2")
	s.expectVolume(true)
}

// Another node on the engine, with the same host name, has created a version and is about to fill it.
func TestVersionOfAnotherNodeStays(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, nil)
	s.start(s.seeded("code=1", ""), "run")
	_, err := s.n.api.VolumeCreate(t.Context(), volume.CreateOptions{
		Name: s.service + ".copy-12345678",
		Labels: map[string]string{
			state.LabelSeeded: "true", state.LabelService: s.service,
			state.LabelHost: s.n.cfg.Hostname, state.LabelNode: state.NewID(),
		},
	})
	s.must(err)

	s.expectCompared(0)

	if left := s.engineVolumes(t.Context()); len(left) != 2 {
		t.Errorf("the engine has the versions %v, want both", left)
	}
}

// An unchanged volume is not made again from a seed that could not carry its leftovers.
func TestLeftoverStaysInUnchangedVolume(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, nil)
	s.start(s.seeded("code=1 untracked=1", ""), "run").stop()
	second := s.start(s.seeded("code=2 incomplete=", ""), "run")
	second.do("expect", "/app/code", "2")
	second.do("expect", "/app/untracked", "1")
	s.expectVolume(false)
}

func TestFilesWaitForOtherServices(t *testing.T) {
	s := newStage(t, nil)
	asWorker := func(at *state.AssignedTask) {
		s.seeded("code=1", "")(at)
		at.Task.ServiceName += "-worker"
	}
	s.start(s.seeded("code=1", ""), "run").stop()
	old := s.start(asWorker, "run")
	old.do("write", "/app/upload", "picture")
	next := s.prepare(s.seeded("code=2", ""), "run")
	if err := next.Start(t.Context()); !errors.Is(err, worker.ErrOldTasksRun) {
		t.Fatalf("beside the other service's task: %v", err)
	}
	old.do("expect", "/app/code", "1")
	old.stop()
	s.must(next.Start(t.Context()))
	next.do("expect", "/app/code", "2")
	next.stop()

	restarted := s.start(func(at *state.AssignedTask) {
		asWorker(at)
		at.Spec.ForceUpdate++
	}, "run")
	restarted.do("expect", "/app/code", "1")
	restarted.do("expect", "/app/upload", "picture")
}

// What the old task writes on its way out reaches a task that waits for it, and is a fork for one that runs already.
func TestWriteOnTheWayOut(t *testing.T) {
	t.Parallel()
	t.Run("stop-first", func(t *testing.T) {
		s := newStage(t, nil)
		old := s.start(s.seeded("conf=1", "conf"), "dump", "/app.conf", "state")
		next := s.prepare(s.seeded("conf=2", "conf"), "run")
		old.stop()
		s.must(next.Start(t.Context()))
		next.do("expect", "/app.conf", "state")
		s.expectPaths("conflict /app.conf unused=false")
	})
	t.Run("start-first", func(t *testing.T) {
		s := newStage(t, nil)
		old := s.start(s.seeded("code=1", ""), "dump", "/app/dump", "state")
		s.start(s.seeded("code=2", ""), "run")
		old.stop()
		s.must(old.Remove(t.Context()))
		fork := s.expectPaths("fork /app unused=false")
		reader := s.start(func(at *state.AssignedTask) {
			at.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: fork, Target: "/old"}}
		}, "run")
		reader.do("expect", "/old/dump", "state")
		s.start(s.seeded("code=2", ""), "run").do("expect", "/app/code", "2")
	})
}

// volumeImages are two versions of an image with files in /www, and only directories in /data.
var volumeImages = map[string]*sync.Once{"1": {}, "2": {}}

func (s *stage) image(version, target string) func(*state.AssignedTask) {
	name := workertest.Image + "-files" + version
	volumeImages[version].Do(func() {
		s.must(importImage(context.Background(), s.n.api, name, []tar.Header{
			dirEntry("www"), fileEntry("www/index", version), dirEntry("data"), dirEntry("data/uploads"),
			dirEntry("srv"), dirEntry("srv/www"), fileEntry("srv/www/module", version),
			dirEntry("srv/node_modules"), fileEntry("srv/node_modules/module", version),
			dirEntry("srv/.next"), fileEntry("srv/.next/module", version),
			dirEntry("srv/storage"), fileEntry("srv/storage/.gitignore", "*"),
			{Typeflag: tar.TypeSymlink, Name: "www/link", Linkname: "index"},
			{Typeflag: tar.TypeLink, Name: "www/same", Linkname: "www/index"},
		}))
	})
	return func(at *state.AssignedTask) {
		at.Spec.ContainerSpec.Image = name
		at.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Target: target}}
	}
}

func TestVolumeWithImageFiles(t *testing.T) {
	s := newStage(t, map[string]string{
		state.LabelKeepUnnamed: "true", state.LabelUnnamedGeneration: state.FirstGeneration,
	})
	first := s.start(s.image("1", "/www"), "run")
	first.expectStartFirst(false) // it may write when it stops
	s.expectPaths("kept /www unused=true")
	second := s.prepare(s.image("2", "/www"), "run")
	first.stop()
	s.must(second.Start(t.Context()))
	second.expectStartFirst(true)
	second.do("expect", "/www/index", "2")

	second.do("write", "/www/upload", "picture")
	s.expectPaths("kept /www unused=false")
	third := s.prepare(s.image("1", "/www"), "run")
	second.stop()
	s.must(third.Start(t.Context()))
	third.do("expect", "/www/upload", "picture")

	s.labels[state.LabelUnnamedGeneration] = "1"
	s.start(s.image("1", "/www"), "run").do("expect", "/www/index", "1")
}

func TestReplicasShareKeptVolumeByName(t *testing.T) {
	s := newStage(t, map[string]string{
		state.LabelKeepUnnamed: "true", state.LabelVolumePlacement: state.VolumesShared,
	})
	first := s.start(s.image("1", "/data"), "run")
	first.do("write", "/data/upload", "picture")
	name := s.expectPaths("kept /data unused=false")
	first.stop()
	for slot := 1; slot <= 2; slot++ {
		s.start(func(at *state.AssignedTask) {
			s.image("1", "/data")(at)
			at.Task.Slot, at.Spec.ContainerSpec.Mounts[0].Source = slot, name
		}, "run").do("expect", "/data/upload", "picture")
	}
}

// A task has the engine's own volume if its service began to keep unnamed volumes after its start.
func TestUnnamedVolumeIsAdopted(t *testing.T) {
	s := newStage(t, nil)
	var assigned state.AssignedTask
	old := s.start(func(at *state.AssignedTask) {
		s.image("1", "/data")(at)
		assigned = *at
	}, "run")
	old.do("write", "/data/uploads/a", "picture")

	s.labels = map[string]string{state.LabelKeepUnnamed: "true"}
	assigned.ServiceLabels = s.labels
	upgraded, err := s.e.Controller(assigned)
	s.must(err)
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	waiting.Go(func() { _ = upgraded.Wait(ctx) })
	s.expectPaths("kept /data unused=false")
	cancel()
	waiting.Wait()

	next := s.prepare(s.image("2", "/data"), "run")
	s.must(errors.Join(upgraded.Shutdown(t.Context()), upgraded.Remove(t.Context()), next.Start(t.Context())))
	next.do("expect", "/data/uploads/a", "picture")
	if kept := s.expectPaths("kept /data unused=false"); !state.IsKept(kept) {
		t.Errorf("the files are in volume %s", kept)
	}
}
