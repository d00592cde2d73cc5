package engine_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"
)

// testFilling creates containers whose image fills volumes that others have had before.
func testFilling(t *testing.T, e *testEngine) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := errors.Join(
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "closed/", Mode: 0o700, Uid: 1000}),
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "site/", Mode: 0o755, Uid: 1000}),
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "site/sub/", Mode: 0o755, Uid: 1000}),
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "private/", Mode: 0o700, Uid: 1000}),
		w.WriteHeader(&tar.Header{Name: "private/key", Mode: 0o600, Uid: 1000}), w.Close(),
	); err != nil {
		t.Fatal(err)
	}
	source := image.ImportSource{Source: &b, SourceName: "-"}
	r, err := e.ImageImport(t.Context(), source, "files", image.ImportOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, r)
	_ = r.Close()
	for _, step := range []struct {
		volume, subpath, target, file string
		want                          bool
	}{
		{"one", "", "/missing", "sub", false}, {"one", "", "/closed", "sub", false}, {"one", "", "/site", "sub", true},
		{"one", "sub", "/site", "sub/sub", true},
		{"two", "", "/private", "key", true}, {"two", "", "/site", "sub", false},
	} {
		made, err := e.ContainerCreate(t.Context(), &container.Config{Image: "files", Cmd: []string{"/none"}},
			&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{{
				Type: mount.TypeVolume, Source: step.volume, Target: step.target,
				VolumeOptions: &mount.VolumeOptions{Subpath: step.subpath},
			}}}, nil, nil, "")
		if err != nil {
			t.Fatalf("%+v: %v", step, err)
		}
		e.remove(t, made.ID)
		v, _ := e.VolumeInspect(t.Context(), step.volume)
		if _, err := os.Stat(filepath.Join(v.Mountpoint, step.file)); (err == nil) != step.want {
			t.Errorf("%+v: %v", step, err)
		}
	}
	if _, err := e.ImageRemove(t.Context(), "files", image.RemoveOptions{}); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"one", "two"} {
		if err := e.VolumeRemove(t.Context(), name, false); err != nil {
			t.Error(err)
		}
	}
}
