package engine_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestLayers runs images of shared layers in the machine's kernel. Root also tries an account with a range of IDs, if
// scripts/test/account.sh has made one, and an account without.
func TestLayers(t *testing.T) {
	skiptest.Lab(t)
	crun := skiptest.Program(t, "crun", "crun")
	base, err := os.MkdirTemp("/tmp", "layers") // sockets need a short path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = userns.RemoveAll(base) })
	program := filepath.Join(base, "program")
	build := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", program, "./testdata/program")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); errors.Join(err, os.Chmod(base, 0o755)) != nil {
		t.Fatalf("build the test's program: %v: %s", err, out)
	}
	accounts := map[string]*syscall.Credential{"own account": nil}
	if os.Getuid() == 0 {
		accounts["without a range"] = &syscall.Credential{Uid: 23456, Gid: 23456}
		if u, err := user.Lookup("meshswarm-rootless"); err == nil {
			uid, _ := strconv.Atoi(u.Uid)
			gid, _ := strconv.Atoi(u.Gid)
			accounts["with a range"] = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		}
	}
	for name, account := range accounts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			owner := ownerOfNull(t)
			testImageFiles(t, newEngine(t, program, account, crun), 3, false)
			if now := ownerOfNull(t); now != owner {
				t.Errorf("crun has given the machine's %s to user %d", os.DevNull, now)
			}

			e := newEngine(t, program, account, engine.NativeRuntime)
			testImageFiles(t, e, 3, false)
			testImageFiles(t, e, 3, true)
			if account == nil {
				testImageFiles(t, e, 127, false) // the most that Docker builds
				testImageFiles(t, e, 260, true)  // too many for an overlay
			}
			testConversion(t, newEngine(t, program, account))
		})
	}
}

// layerOf returns an archive of headers, each followed by the content of its file.
func layerOf(t *testing.T, files ...any) string {
	t.Helper()
	var b strings.Builder
	w := tar.NewWriter(&b)
	for i := 0; i < len(files); i += 2 {
		h, content := files[i].(tar.Header), files[i+1].(string)
		h.Size = int64(len(content))
		err := w.WriteHeader(&h)
		if _, werr := io.WriteString(w, content); err != nil || werr != nil {
			t.Fatal(err, werr)
		}
	}
	return b.String()
}

// loadLayers loads an image, and returns its ID.
func (e *testEngine) loadLayers(t *testing.T, layers []string) string {
	t.Helper()
	var ids []digest.Digest
	var files []any
	for _, l := range layers {
		ids = append(ids, digest.FromString(l))
		files = append(files, tar.Header{Name: digest.FromString(l).String()}, l)
	}
	config, _ := json.Marshal(map[string]any{
		"os": "linux", "architecture": runtime.GOARCH, "rootfs": map[string]any{"type": "layers", "diff_ids": ids},
	})
	manifest, _ := json.Marshal([]any{map[string]any{"Config": "config", "Layers": ids}})
	files = append(files, tar.Header{Name: "config"}, string(config))
	files = append(files, tar.Header{Name: "manifest.json"}, string(manifest))
	r, err := e.ImageLoad(t.Context(), strings.NewReader(layerOf(t, files...)))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if out, err := io.ReadAll(r.Body); err != nil || bytes.Contains(out, []byte(`"error"`)) {
		t.Fatalf("load: %v: %s", err, out)
	}
	return digest.FromBytes(config).String()
}

// testImageFiles: a user whom only a closed file names runs a program with a capability, below a closed root directory.
func testImageFiles(t *testing.T, e *testEngine, count int, copied bool) {
	program, err := os.ReadFile(e.dir + "/program")
	if err != nil {
		t.Fatal(err)
	}
	const bindService = "\x01\x00\x00\x02\x00\x04\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	capable := map[string]string{"SCHILY.xattr.security.capability": bindService}
	layers := []string{layerOf(t,
		tar.Header{Name: "./", Typeflag: tar.TypeDir, Mode: 0o700}, "",
		tar.Header{Name: "program", Mode: 0o755, PAXRecords: capable}, string(program),
		tar.Header{Name: "gone", Mode: 0o644}, "",
		tar.Header{Name: "data/", Typeflag: tar.TypeDir, Mode: 0o700, Uid: 7, Gid: 7}, "",
		tar.Header{Name: "data/users", Uid: 7, Gid: 7}, "app:x:7:7::/:\n",
		tar.Header{Name: "etc/passwd", Typeflag: tar.TypeSymlink, Linkname: "../data/users"}, "",
	), layerOf(t, tar.Header{Name: ".wh.gone"}, "")}
	for len(layers) < count {
		last := tar.Header{Name: "data/last", Mode: 0o400, Uid: 7}
		layers = append(layers, layerOf(t, last, fmt.Sprint(len(layers)+1)))
	}
	// Like a task, it joins a container of root. Linux ignores file capabilities where no namespace has a root.
	sandbox, err := e.startAs(t, "0", "fill", "0")
	defer e.remove(t, sandbox)
	if err != nil {
		t.Fatal(err)
	}
	c, err := e.ContainerCreate(t.Context(),
		&container.Config{Image: e.loadLayers(t, layers), User: "app", Cmd: []string{"/program", "fill", "0"}},
		&container.HostConfig{
			NetworkMode: container.NetworkMode("container:" + sandbox),
			Mounts:      []mount.Mount{{Type: mount.TypeVolume, Target: "/data"}},
		}, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	defer e.remove(t, c.ID)
	dir := filepath.Join(e.dir, "e", "c", c.ID[:12])
	if copied && count == 3 { // no overlay can be mounted with this
		err = os.WriteFile(filepath.Join(dir, "changes"), nil, 0o644)
	}
	if err := errors.Join(err, e.ContainerStart(t.Context(), c.ID, container.StartOptions{})); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/data/last": fmt.Sprintf("7 %d\n", count), "/proc/self/status": "CapEff:\t0000000000000400\n",
	} {
		if out, code := e.exec(t, c.ID, "/program", "read", path); !strings.Contains(out, want) || code != 0 {
			t.Errorf("%d layers: %s has %q, not %q", count, path, out, want)
		}
	}
	if _, code := e.exec(t, c.ID, "/program", "read", "/gone"); code != 1 {
		t.Errorf("%d layers: reading a removed file ends with %d", count, code)
	}
	if _, err := os.Stat(filepath.Join(dir, "copy")); (err == nil) != copied {
		t.Errorf("%d layers: a copy of the image: %v", count, err)
	}
}

func ownerOfNull(t *testing.T) uint32 {
	t.Helper()
	var st syscall.Stat_t
	if err := syscall.Stat(os.DevNull, &st); err != nil {
		t.Fatal(err)
	}
	return st.Uid
}

// testConversion: containers keep their files while their image is converted for another runtime.
func testConversion(t *testing.T, e *testEngine) {
	reopen := func(runtime ...string) {
		e.stop(syscall.SIGTERM)
		e.runtime = runtime
		e.start(t)
	}
	stored := func(pattern string) int {
		found, _ := filepath.Glob(filepath.Join(e.dir, "e", "images", pattern))
		return len(found)
	}
	start := func(text string) string {
		id, err := e.startAs(t, "", "write", "/own", text)
		if err != nil {
			t.Fatal(err)
		}
		polltest.Until(t, "the container's output", func() bool { out, _ := e.logs(t, id); return out == "written\n" })
		return id
	}
	has := func(id, text string) {
		t.Helper()
		if out, code := e.exec(t, id, "/program", "read", "/own"); out != "0 "+text+"\n" || code != 0 {
			t.Errorf("the container of %s has %q, %d", text, out, code)
		}
	}
	sandboxed := start("gVisor")

	reopen(engine.NativeRuntime)
	polltest.Until(t, "the conversion", func() bool { return stored("blobs/sha256/*") == 2 })
	fresh := start("layers")
	has(sandboxed, "gVisor")
	if n := stored("rootfs/*"); n != 0 {
		t.Errorf("%d root file systems beside the layers", n)
	}
	program, err := os.Stat(e.dir + "/program")
	usage, uerr := e.DiskUsage(t.Context(), types.DiskUsageOptions{})
	if err != nil || uerr != nil {
		t.Fatal(err, uerr)
	}
	if i := usage.Images[0]; i.Size != usage.LayersSize || i.Size > program.Size()*101/100 || i.SharedSize != 0 ||
		i.Size < program.Size()*9/10 || i.Containers != 2 {
		t.Errorf("a program of %d bytes takes %d: %+v", program.Size(), usage.LayersSize, i)
	}

	reopen()
	again := start("gVisor again")
	has(again, "gVisor again")
	has(fresh, "layers")
	for _, id := range []string{sandboxed, fresh, again} {
		e.remove(t, id)
	}
}

// An image that cannot be read to its end must not look like a whole archive.
func TestSaveOfDamagedImage(t *testing.T) {
	t.Parallel()
	e := newEngine(t, testProgram(t), nil)
	err := filepath.Walk(e.dir+"/e/images", func(path string, info os.FileInfo, err error) error {
		if err == nil && info.Size() > 1<<20 {
			err = os.Truncate(path, 1<<20)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	archive, err := e.ImageSave(t.Context(), []string{testImage})
	if err == nil {
		defer archive.Close()
		_, err = io.Copy(io.Discard, archive)
	}
	if err == nil {
		t.Error("the archive has ended without an error")
	}
}
