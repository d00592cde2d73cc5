package executor_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"path"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/state"
)

// files starts a files task. Its program would fail.
func (s *stage) files(change func(*state.AssignedTask)) *actor {
	s.Helper()
	return s.start(func(at *state.AssignedTask) {
		change(at)
		at.Task.Hook, at.Task.OneOff, at.Task.Files = true, true, true
	}, "exit", "1")
}

// copyTo writes a file as `meshswarm cp` does. The file is in the mount at target.
func (a *actor) copyTo(target, file, content string) {
	s := a.s
	s.Helper()
	id, err := s.e.Container(s.Context(), a.id)
	s.must(err)
	found, err := s.n.api.ContainerInspect(s.Context(), id)
	s.must(err)
	var lasting map[string]string
	s.must(json.Unmarshal([]byte(found.Config.Labels[state.LabelLasting]), &lasting))
	other, lasts := lasting[target]
	if !lasts || len(lasting) != 1 || found.State.Status != container.StateCreated {
		s.Fatalf("the container is %s, and keeps %v", found.State.Status, lasting)
	}
	if other != "" {
		file = other
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	s.must(errors.Join(writeEntries(w, []tar.Header{fileEntry(path.Base(file), content)}), w.Close()))
	s.must(s.n.api.CopyToContainer(s.Context(), id, path.Dir(file), &archive, container.CopyToContainerOptions{}))
}

func keepsAll() map[string]string {
	return map[string]string{state.LabelKeepUnnamed: "true", state.LabelUnnamedGeneration: state.FirstGeneration}
}

// What is copied through a files task is the replica's data, also for a next task that was prepared before.
func TestFilesTask(t *testing.T) {
	t.Parallel()
	t.Run("unnamed volume", func(t *testing.T) {
		s := newStage(t, keepsAll())
		s.start(s.image("1", "/www"), "run").stop()
		next := s.prepare(s.image("2", "/www"), "run")
		files := s.files(s.image("1", "/www"))
		s.expectPaths("kept /www unused=true") // this look must not be the last
		files.copyTo("/www", "/www/index", "repaired")
		files.stop()
		s.expectPaths("kept /www unused=false")
		s.must(next.Start(t.Context()))
		next.do("expect", "/www/index", "repaired")
	})
	t.Run("single file", func(t *testing.T) {
		s := newStage(t, nil)
		files := s.files(s.seeded("conf=typo", "conf"))
		files.copyTo("/app.conf", "/app.conf", "repaired")
		files.stop()
		s.expectVolume(false)
		s.start(s.seeded("conf=typo", "conf"), "run").do("expect", "/app.conf", "repaired")
	})
	t.Run("beside older files", func(t *testing.T) {
		s := newStage(t, nil)
		worker := s.start(func(at *state.AssignedTask) {
			s.seeded("code=1", "")(at)
			at.Task.ServiceName += "-worker"
		}, "run")
		worker.do("write", "/app/upload", "picture")
		s.files(s.seeded("code=2", "")).copyTo("/app", "/app/conf", "repaired")
		worker.do("expect", "/app/conf", "repaired")
		worker.do("expect", "/app/code", "1")
	})
}
