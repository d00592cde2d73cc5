package docker

import (
	"archive/tar"
	"bytes"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"

	"github.com/meshswarm/meshswarm/raft/state"
)

// archiveOf returns an archive of files, directories (NAME/) and links (NAME@).
func archiveOf(tb testing.TB, names string) []byte {
	tb.Helper()
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for name := range strings.FieldsSeq(names) {
		h := &tar.Header{Name: name}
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

var archives = map[string]bool{
	".": true, "./ a b/ b/c": true,
	"": false, "a": false, ". a": false, "./ a a": false, "./ a/b": false, "./ ../a": false, "./ /a": false,
	"./ a@": false,
}

func TestUnpack(t *testing.T) {
	for names, valid := range archives {
		if _, err := unpack(archiveOf(t, names)); (err == nil) != valid {
			t.Errorf("%q: %v", names, err)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	for names := range archives {
		f.Add(archiveOf(f, names))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		entries, _ := unpack(data)
		for i, e := range entries {
			if !fs.ValidPath(e.name) || (i == 0) != (e.name == ".") || len(e.data) > len(data) {
				t.Errorf("entry %d is %q, with %d bytes", i, e.name, len(e.data))
			}
		}
	})
}

func TestArchivesGetMountPoints(t *testing.T) {
	files := []*contentFile{{path: "/app", isArchive: true, data: archiveOf(t, "./ a")}, {path: "/app/keys/k"},
		{path: "/app/a"}}
	if err := unpackArchives(files, []mount.Mount{{Target: "/app/data/"}, {Target: "/apple"}}); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range files[0].entries {
		got = append(got, e.name+map[bool]string{true: "/"}[e.dir])
	}
	if want := []string{"./", "a", "keys/", "keys/k", "data/"}; !slices.Equal(got, want) {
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
