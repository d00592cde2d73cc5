package engines

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/integration/internal/images"
)

// conformanceImage is images.Shell with the directories /www, of root, and /owned, of www-data. Each has a file.
// /link leads to /www.
type conformanceImage struct {
	onPeer bool // only the second node has it at first
	check  *container.HealthConfig
}

// The health checks of the images. The slow one is only in time if the service shortens its interval.
var (
	quickCheck = &container.HealthConfig{Test: []string{"CMD", "touch", "/tmp/checked"}, Interval: time.Second}
	slowCheck  = &container.HealthConfig{Interval: time.Hour,
		Test: []string{"CMD", "sh", "-c", "echo >>/tmp/checks; test $(wc -l </tmp/checks) -ge 2"}}
)

var conformanceImages = map[string]conformanceImage{
	"plain":   {},
	"checked": {check: slowCheck},
	"ours":    {check: quickCheck},
	"theirs":  {check: quickCheck, onPeer: true},
}

func conformanceImageName(key string) string {
	return fmt.Sprintf("meshswarm-test/conformance-%s:%d", key, os.Getpid())
}

// save writes the image as `docker save` would, and returns the archive's path. It needs no engine, because not all of
// them can build or import an image with a health check.
func (c conformanceImage) save(t *testing.T, key string) string {
	root, err := (&images.Builder{Dir: "bin/images"}).File(images.Shell)
	if err != nil {
		t.Fatal(err)
	}
	base, readErr := os.ReadFile(root)
	top := pack(t,
		entry{Name: "www/", Mode: 0o755},
		entry{Name: "www/index", Mode: 0o644},
		entry{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "www"},
		entry{Name: "owned/", Mode: 0o750, Uid: 33, Gid: 33},
		entry{Name: "owned/" + key, Mode: 0o640, Uid: 33, Gid: 33})
	config, configErr := json.Marshal(map[string]any{
		"os": "linux", "architecture": runtime.GOARCH, "created": time.Now(),
		"config": container.Config{Cmd: []string{"sleep", "1000000"}, Env: []string{"PATH=/bin"}, Healthcheck: c.check},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []any{digest.FromBytes(base), digest.FromBytes(top)}},
	})
	configFile := digest.FromBytes(config).Encoded() + ".json"
	manifest := fmt.Appendf(nil, `[{"Config": %q, "RepoTags": [%q], "Layers": ["base.tar", "top.tar"]}]`,
		configFile, conformanceImageName(key))
	file := func(name string, content []byte) entry { return entry{tar.Header{Name: name, Mode: 0o644}, content} }
	archive := pack(t,
		file("base.tar", base), file("top.tar", top), file(configFile, config), file("manifest.json", manifest))
	path := filepath.Join(t.TempDir(), "image.tar")
	if err := errors.Join(readErr, configErr, os.WriteFile(path, archive, 0o644)); err != nil {
		t.Fatal(err)
	}
	return path
}

// entry is a file or a directory in a tar archive.
type entry struct {
	tar.Header
	content []byte
}

func pack(t *testing.T, entries ...entry) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, e := range entries {
		e.Size = int64(len(e.content))
		if err := w.WriteHeader(&e.Header); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(e.content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}
