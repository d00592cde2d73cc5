package engine_test

import (
	"archive/tar"
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	buildtypes "github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/google/go-cmp/cmp"
	"github.com/moby/go-archive/compression"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// build builds a Dockerfile with the secret "key", and returns the output.
func (e *testEngine) build(t *testing.T, dockerfile string, o buildtypes.ImageBuildOptions) (string, error) {
	t.Helper()
	secret := tar.Header{Name: "key", PAXRecords: map[string]string{"MESHSWARM.part": "secret"}}
	files := layerOf(t, tar.Header{Name: "Dockerfile", Mode: 0o644}, dockerfile, secret, "qwerty")
	r, err := e.ImageBuild(t.Context(), strings.NewReader(files), o)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	var out strings.Builder
	err = jsonmessage.DisplayJSONMessagesStream(r.Body, &out, 0, false, nil)
	return out.String(), err
}

// lastLayer lists the highest layer of an image.
func (e *testEngine) lastLayer(t *testing.T, name string) (list []string) {
	t.Helper()
	saved, err := e.ImageSave(t.Context(), []string{name})
	if err != nil {
		t.Fatal(err)
	}
	defer saved.Close()
	files := map[string][]byte{}
	for r := tar.NewReader(saved); err == nil; {
		var h *tar.Header
		if h, err = r.Next(); err == nil && h.Size < 1<<20 {
			files[h.Name], err = io.ReadAll(r)
		}
	}
	var manifest []struct{ Layers []string }
	if err := json.Unmarshal(files["manifest.json"], &manifest); err != nil {
		t.Fatal(err)
	}
	layer, err := compression.DecompressStream(bytes.NewReader(files[manifest[0].Layers[len(manifest[0].Layers)-1]]))
	if err != nil {
		t.Fatal(err)
	}
	defer layer.Close()
	for r := tar.NewReader(layer); ; {
		h, err := r.Next()
		if err != nil {
			return list
		}
		list = append(list, strings.TrimSpace(fmt.Sprintf("%s %o %d:%d %s%.5x", h.Name, h.Mode, h.Uid, h.Gid,
			h.Linkname, h.PAXRecords["SCHILY.xattr.security.capability"])))
	}
}

// testBuild: RUN gives the same layer and has the same mounts with each runtime and account.
func testBuild(t *testing.T, e *testEngine) {
	before, _ := os.ReadDir(e.dir + "/e/c")
	const mounts = `RUN --mount=from=first,target=/src --mount=target=/context,rw --mount=type=cache,target=/src/cache \
		--mount=type=secret,id=key,target=/run/secrets/key,env=KEY,uid=7 --mount=type=tmpfs,target=/memory \
		--mount=type=cache,target=/data/new/cache ["/program", "mounted"]` + "\n"
	dockerfile := "FROM scratch AS first\nCOPY --chown=5 --chmod=4755 Dockerfile /a\n" +
		"FROM " + testImage + "\nCOPY Dockerfile /gone\nRUN [\"/program\", \"change\"]\n" +
		mounts + "ENV AGAIN=1\n" + mounts
	out, err := e.build(t, dockerfile, buildtypes.ImageBuildOptions{
		Tags: []string{"built"}, Ulimits: []*container.Ulimit{{Name: "nofile", Soft: 700, Hard: 700}},
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for line, times := range map[string]int{
		"/src/a: 9 bytes, 4755, of 5, written: false":            2,
		"/context/Dockerfile: 9 bytes, 644, of 0, written: true": 2,
		"/run/secrets/key: 6 bytes, 400, of 7, written: false":   2,
		"/src/cache/count: 1 bytes, 644, of 0, written: true":    1,
		"/memory/new: 0 bytes, 0, of 0, written: true":           2,
		"user 0, 6 bytes in KEY, 700 files":                      2,
	} {
		if strings.Count(out, line) != times {
			t.Errorf("the output has not %d times %q:\n%s", times, line, out)
		}
	}
	want := []string{ // the steps with mounts add no layer
		"a 4755 5:6", "capable 755 0:0 0100000280", "data/ 750 0:0", "data/.wh..wh..opq 0 0:0", ".wh.gone 0 0:0",
		"z 4755 5:6 a",
	}
	if diff := cmp.Diff(want, e.lastLayer(t, "built")); diff != "" {
		t.Errorf("the layer (-want +got):\n%s", diff)
	}
	out, err = e.build(t, "FROM built\nRUN [\"/program\", \"touch\", \"/capable\"]", buildtypes.ImageBuildOptions{
		Tags: []string{"built"},
	})
	if err != nil || !slices.Equal(e.lastLayer(t, "built"), want[1:2]) {
		t.Errorf("a change of the mode does not keep the capabilities: %v\n%s", err, out)
	}
	const bare = "FROM scratch\nCOPY --from=" + testImage + " /program /\nWORKDIR /run\n" +
		"RUN [\"/program\", \"points\"]\nRUN [\"/program\", \"exit\", \"0\"]"
	if out, err = e.build(t, bare, buildtypes.ImageBuildOptions{Tags: []string{"built"}}); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if diff := cmp.Diff([]string{"tmp/ 755 0:0", "tmp/.wh..wh..opq 0 0:0"}, e.lastLayer(t, "built")); diff != "" {
		t.Errorf("the layer of a step that makes /tmp (-want +got):\n%s", diff)
	}
	if _, err := e.BuildCachePrune(t.Context(), buildtypes.CachePruneOptions{All: true}); err != nil {
		t.Error(err)
	}
	caches, _ := os.ReadDir(e.dir + "/e/caches")
	if after, _ := os.ReadDir(e.dir + "/e/c"); len(after) > len(before) || len(caches) > 0 {
		t.Errorf("left are the containers %v and the caches %v", after, caches)
	}
	testProxyPassword(t, e)
}

// testProxyPassword: no file of a running step has the password of its proxy, and it inherits no further descriptor.
func testProxyPassword(t *testing.T, e *testEngine) {
	before, _ := os.ReadDir(e.dir + "/e/c")
	dockerfile := "FROM " + testImage + "\nRUN [\"/program\", \"inherited\"]\nRUN [\"/program\", \"fill\", \"0\"]"
	files := layerOf(t, tar.Header{Name: "Dockerfile", Mode: 0o644}, dockerfile)
	r, err := e.ImageBuild(t.Context(), strings.NewReader(files), buildtypes.ImageBuildOptions{
		BuildArgs: map[string]*string{"https_proxy": new("http://ada:canary@proxy.test")},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	for out, lines := "", bufio.NewScanner(r.Body); !strings.Contains(out, "filled"); out += lines.Text() {
		if !lines.Scan() {
			t.Fatalf("the build has ended: %s", out)
		}
	}
	own, _ := filepath.Glob(e.dir + "/e/c/*/*")
	ofExecs, _ := filepath.Glob(e.dir + "/e/c/*/exec-*/*")
	for _, path := range slices.Concat(own, ofExecs) {
		if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Size() > 1<<20 {
			continue
		}
		if text, _ := os.ReadFile(path); bytes.Contains(text, []byte("canary")) {
			t.Errorf("%s has the password", path)
		}
	}
	r.Body.Close()
	polltest.Until(t, "the end of the step", func() bool {
		after, _ := os.ReadDir(e.dir + "/e/c")
		return len(after) <= len(before)
	})
}

// TestStepGuards: what a step may not do ends it with a sentence.
func TestStepGuards(t *testing.T) {
	t.Parallel()
	e := newEngine(t, testProgram(t), nil, engine.NativeRuntime)
	for name, c := range map[string]struct{ steps, want string }{
		"all memory":      {`RUN ["/program", "fill", "500"]`, "raise that with `meshswarm build --memory SIZE`"},
		"a whiteout":      {`RUN ["/program", "mkdir", "/.wh.data"]`, "means a deleted file"},
		"an unknown user": {"USER nobody\nRUN [\"/program\", \"exit\", \"0\"]", "unable to find user nobody"},
		"no such program": {`RUN ["/missing"]`, "exit code 127"},
		"a mount on /proc": {
			"RUN [\"/program\", \"link\", \"/proc\", \"/p\"]\nRUN --mount=target=/p true", "inside /proc",
		},
	} {
		out, err := e.build(t, "FROM "+testImage+"\n"+c.steps, buildtypes.ImageBuildOptions{Memory: 100 << 20})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, not %q\n%s", name, err, c.want, out)
		}
	}
	if left, err := os.ReadDir(e.dir + "/e/c"); err != nil || len(left) > 0 {
		t.Errorf("left are %v, %v", left, err)
	}
}
