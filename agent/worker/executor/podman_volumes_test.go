package executor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/google/go-cmp/cmp"
)

func TestSizeInBlocks(t *testing.T) {
	const memory = 1 << 30
	blocks := func(size int) string { return fmt.Sprint("nr_blocks=", size/os.Getpagesize()) }

	for options, want := range map[string]string{
		"uid=5,size=3m,noexec": "uid=5," + blocks(3<<20) + ",noexec",
		"size=1G":              blocks(1 << 30),
		"size=25%":             blocks(memory / 4),
		"size=1":               "nr_blocks=1", // 0 would be no limit
		"size=0":               "nr_blocks=0",
		"size=much":            "size=much",
		"mode=700":             "mode=700",
	} {
		if got := sizeInBlocks(options, memory); got != want {
			t.Errorf("sizeInBlocks(%q) = %q, want %q", options, got, want)
		}
	}
}

func TestKeepVolumeOptions(t *testing.T) {
	podman := &engineClient{api: podmanAPI(t, map[string]http.HandlerFunc{
		"GET volumes/": func(w http.ResponseWriter, r *http.Request) {
			name := path.Base(r.URL.Path) // and its options
			_ = json.NewEncoder(w).Encode(volume.Volume{Name: name, Options: map[string]string{"o": name}})
		},
	})}
	named := func(name, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: name, Target: target, ReadOnly: true}
	}
	unnamed := func(kind string) mount.Mount {
		driver := &mount.Driver{Options: map[string]string{"type": kind, "device": kind, "o": "size=1m"}}
		return mount.Mount{
			Type: mount.TypeVolume, Target: "/" + kind, VolumeOptions: &mount.VolumeOptions{DriverConfig: driver},
		}
	}

	kept := []mount.Mount{named("nodev", "/a"), named("", "/b"), {Type: mount.TypeBind, Source: "noexec", Target: "/c"}}
	host := &container.HostConfig{Mounts: append([]mount.Mount{named("noexec", "/d"), unnamed("tmpfs")}, kept...)}
	if err := podman.keepVolumeOptions(t.Context(), host); err != nil {
		t.Fatal(err)
	}
	want := &container.HostConfig{
		Mounts: kept, Binds: []string{"noexec:/d:ro,noexec"}, Tmpfs: map[string]string{"/tmpfs": "size=1m"},
	}
	if diff := cmp.Diff(want, host); diff != "" {
		t.Errorf("the mounts (-want +got):\n%s", diff)
	}

	for want, m := range map[string]mount.Mount{"give it a name": unnamed("nfs"), "noexec": named("noexec", "/a:b")} {
		err := podman.keepVolumeOptions(t.Context(), &container.HostConfig{Mounts: []mount.Mount{m}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the mount at %s: got %v, want a refusal with %q", m.Target, err, want)
		}
	}
}
