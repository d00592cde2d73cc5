package service

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// idleCopier returns a copier for a files task, whose engine records the first entry of each upload in written.
func idleCopier(t *testing.T, written *string) *copier {
	files := map[string]container.PathStat{
		"/etc/app.conf": {}, "/etc/host.conf": {},
		"/etc/app":  {Mode: os.ModeSymlink, LinkTarget: "/data"},
		"/data/out": {Mode: os.ModeSymlink, LinkTarget: "/etc"},
	}
	for _, dir := range []string{"/", "/etc", "/data", "/data/modules", "/html"} {
		files[dir] = container.PathStat{Mode: os.ModeDir}
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		at := path.Clean(r.URL.Query().Get("path"))
		if r.Method == http.MethodPut {
			if h, err := tar.NewReader(r.Body).Next(); err == nil {
				*written = path.Join("/", at, h.Name)
			}
			_, _ = io.Copy(io.Discard, r.Body)
		} else if stat, exists := files[at]; exists {
			text, _ := json.Marshal(stat)
			w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString(text))
		} else {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(node.Close)
	engine, err := client.NewClientWithOpts(client.WithHost("tcp://" + node.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { engine.Close() })
	return &copier{p: &command.Program{}, engine: engine, task: "app", mounts: &idleMounts{
		all: map[string]container.MountPoint{
			"/data": {RW: true}, "/data/modules": {RW: true}, "/html": {}, "/etc/app.conf": {RW: true},
			"/etc/host.conf": {RW: true, Type: mount.TypeBind, Source: "/srv/host.conf"},
		},
		lasting: map[string]string{"/data": "", "/etc/app.conf": "/whole/conf", "/etc/host.conf": ""},
	}}
}

func TestCopyWithoutRunningTask(t *testing.T) {
	t.Chdir(t.TempDir())
	err := errors.Join(os.WriteFile("app.conf", nil, 0o600), os.MkdirAll("all/modules", 0o700), os.Mkdir("data", 0o700))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ from, to, written, refusal string }{
		{"app.conf", "/data", "/data/app.conf", ""},
		{"app.conf", "data/new", "/data/new", ""},
		{"app.conf", "/etc/app/new", "/etc/app/new", ""},
		{"data", "/", "/data", ""},
		{"app.conf", "/etc/app.conf", "/whole/conf", ""},
		{"app.conf", "/etc/", "/whole/conf", ""},
		{"app.conf", "/etc/new", "", "a copy to /etc/new would be lost: it keeps only /data, /etc/app.conf"},
		{"app.conf", "/data/../database", "", "a copy to /database would be lost"},
		{"app.conf", "/data/out/new", "", "a copy to /etc/new would be lost"},
		{"app.conf", "/data/modules", "", "would be lost"},
		{"all/.", "/data", "", "a copy to /data/modules would be lost"},
		{"app.conf", "/html", "", "has /html read-only"},
		{"app.conf", "/etc/host.conf", "", "is a mount of /srv/host.conf on its node"},
	} {
		var written string
		err := idleCopier(t, &written).upload(t.Context(), c.from, c.to)
		if written != c.written || (err == nil) != (c.refusal == "") {
			t.Errorf("%s to %s: wrote %q: %v", c.from, c.to, written, err)
		} else if err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s to %s: %v", c.from, c.to, err)
		}
	}
}

func TestArchiveWithoutRunningTask(t *testing.T) {
	for _, c := range []struct {
		dir, entry string
		isLost     bool
	}{{"/data", "new", false}, {"/data", "modules/new", true}, {"/etc", "new", true}} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		if err := errors.Join(w.WriteHeader(&tar.Header{Name: c.entry}), w.Close()); err != nil {
			t.Fatal(err)
		}
		copier := idleCopier(t, new(string))
		copier.p.In = &archive
		err := copier.upload(t.Context(), "-", c.dir)
		if _, isLost := err.(lostError); isLost != c.isLost || (err != nil && !isLost) {
			t.Errorf("%s in %s: %v", c.entry, c.dir, err)
		}
	}
}

func TestCopyEndsWhileItsInputIsSilent(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	in, w := io.Pipe()
	defer w.Close()
	go func() {
		_, _ = w.Write([]byte{0}) // returns when the copy has begun
		cancel()
	}()
	copier := idleCopier(t, new(string))
	copier.p.In = in
	if err := copier.upload(ctx, "-", "/data"); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
