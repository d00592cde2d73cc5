package executor

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"
	"github.com/moby/sys/user"

	"github.com/meshswarm/meshswarm/state"
)

// archiveOf returns an archive of files, private files (NAME!), directories (NAME/) and links (NAME@).
func archiveOf(tb testing.TB, names string) []byte {
	tb.Helper()
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for name := range strings.FieldsSeq(names) {
		h := &tar.Header{Name: name, Mode: 0o755}
		if private, ok := strings.CutSuffix(name, "!"); ok {
			h.Name, h.Mode = private, 0o600
		}
		if link, ok := strings.CutSuffix(name, "@"); ok {
			h.Typeflag, h.Name, h.Linkname = tar.TypeSymlink, link, "/etc"
		}
		if err := w.WriteHeader(h); err != nil {
			tb.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		tb.Fatal(err)
	}
	return data.Bytes()
}

func TestUnpackedArchive(t *testing.T) {
	files := []*contentFile{{path: "/app", isArchive: true, data: archiveOf(t, "./ a key! link@")},
		{path: "/app/keys/k"}, {path: "/app/a"}, {path: "/app/link/k"}}
	u := unpacker{
		targets:     mountTargets(files, []mount.Mount{{Target: "/app/data/"}, {Target: "/apple"}}),
		serviceUser: func() (*user.ExecUser, error) { return &user.ExecUser{Uid: 7}, nil },
	}
	archive := streamArchive(func(w *tar.Writer) error { return u.pack(w, files[0], ".") })
	defer archive.Close()
	var got []string
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprint(h.Name, " ", h.FileInfo().Mode(), " ", h.Uid))
	}
	want := []string{". drwxr-xr-x 0", "a -rwxr-xr-x 0", "key -rw------- 7", "link Lrwxr-xr-x 0", "data drwxr-xr-x 0",
		"keys drwxr-xr-x 0", "keys/k -rw-r--r-- 0"}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestObstacles(t *testing.T) {
	volume := func(d mount.Driver) mount.Mount {
		return mount.Mount{Source: "v", VolumeOptions: &mount.VolumeOptions{DriverConfig: &d}}
	}
	task := &swarm.TaskSpec{
		Resources: &swarm.ResourceRequirements{Limits: &swarm.Limit{NanoCPUs: 1e9, MemoryBytes: 1 << 30}},
		LogDriver: &swarm.Driver{Name: "journald"}, Networks: []swarm.NetworkAttachmentConfig{{Target: "bridge"}},
		ContainerSpec: &swarm.ContainerSpec{Ulimits: []*container.Ulimit{nil, {Name: "core"}}, Mounts: []mount.Mount{
			volume(mount.Driver{Name: "s3"}), volume(mount.Driver{Options: map[string]string{"type": "nfs"}}),
			volume(mount.Driver{Name: "local", Options: map[string]string{"type": "tmpfs"}}),
		}},
	}
	info := system.Info{ID: BuiltinID, MemoryLimit: true, Plugins: system.PluginsInfo{Log: []string{"json-file"}}}
	want := []state.Obstacle{
		{Kind: state.LacksLimit, Name: string(state.LimitCPU)}, {Kind: state.LacksLogDriver, Name: "journald"},
		{Kind: state.LacksBridge}, {Kind: state.LacksVolumeDriver, Name: "s3"},
		{Kind: state.LacksVolumeOptions, Name: "v"},
	}
	if got := obstacles(task, Engine{Info: info}, nil); !slices.Equal(got, want) {
		t.Errorf("the built-in engine: %v, want %v", got, want)
	}
	task.ContainerSpec.Ulimits[1].Hard = -1
	want = append(want, state.Obstacle{Kind: state.LacksUlimit, Name: "core", Most: 64})
	low := state.MaxUlimits(map[string]uint64{"core": 64})
	if got := obstacles(task, Engine{Info: info}, low); !slices.Equal(got, want) {
		t.Errorf("with a low ulimit: %v, want %v", got, want)
	}
	info.ID, info.CPUCfsQuota = "docker", true
	plugins := []swarm.PluginDescription{{Type: "Log", Name: "journald"}, {Type: "Volume", Name: "s3:latest"}}
	if got := obstacles(task, Engine{Info: info}, plugins); got != nil {
		t.Errorf("Docker: %v", got)
	}
}
