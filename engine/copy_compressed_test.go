package engine_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
)

// A compressed archive is unpacked without the container's programs. Its unpigz is an empty file, which cannot run.
func TestCopyCompressed(t *testing.T) {
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	w := tar.NewWriter(zipped)
	unpigz := &tar.Header{Name: "usr/bin/unpigz", Mode: 0o755}
	if err := errors.Join(w.WriteHeader(unpigz), w.Close(), zipped.Close()); err != nil {
		t.Fatal(err)
	}
	eachNative(t, func(t *testing.T, e *testEngine, _ string) {
		id, err := e.startAs(t, "", "chatter")
		if err != nil {
			t.Fatal(err)
		}
		defer e.remove(t, id)
		put := func(data string) error {
			return e.CopyToContainer(t.Context(), id, "/", strings.NewReader(data), container.CopyToContainerOptions{})
		}
		if err := put(packed.String() + strings.Repeat("\x00", 512)); err != nil {
			t.Fatalf("a padded archive: %v", err)
		}
		if _, err := e.ContainerStatPath(t.Context(), id, "/"+unpigz.Name); err != nil {
			t.Fatal(err)
		}
		if err := put(packed.String()); err != nil {
			t.Errorf("with unpigz in the container: %v", err)
		}
		if err := put(packed.String()[:12]); err == nil {
			t.Error("a truncated archive was accepted")
		}
	})
}
