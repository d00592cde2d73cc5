package executor_test

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// A directory that a mount may create exists when the task starts, whatever the engine's version. Other directories
// must exist.
func TestMissingDirectories(t *testing.T) {
	t.Parallel()
	e, dir := newNode(t, engine(t), nil).life(t), t.TempDir()
	at := workertest.NewTask("print", "/proc/mounts")
	at.Spec.ContainerSpec.Mounts = []mount.Mount{
		{
			Type:        mount.TypeBind,
			Source:      dir + "/new/dir",
			Target:      "/made",
			BindOptions: &mount.BindOptions{CreateMountpoint: true},
		},
	}
	if got := ended(t, e, run(t, e, at), at); !strings.Contains(got, " /made ") {
		t.Errorf("the directory is not mounted:\n%s", got)
	}
	if is, err := os.Stat(dir + "/new/dir"); err != nil || !is.IsDir() {
		t.Errorf("the directory was not made: %v, %v", is, err)
	}
	at = workertest.NewTask("print", "/proc/mounts")
	at.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: dir + "/missing", Target: "/in"}}
	c, err := e.Controller(at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Remove(context.Background()) })
	if err := c.Prepare(t.Context()); err == nil || !strings.Contains(err.Error(), dir+"/missing") {
		t.Errorf("a directory that is missing: %v", err)
	}
}

// All kinds of mounts work. The task's named volumes are known as its service's, and unnamed ones are removed with it.
func TestVolumes(t *testing.T) {
	t.Parallel()
	var changed atomic.Bool
	n := newNode(t, engine(t), func(c *executor.Config) { c.VolumesChanged = func() { changed.Store(true) } })
	e := n.life(t)
	name := "meshswarm-test-" + state.NewID()
	for _, v := range []string{name + "-1", name + "-disk"} {
		t.Cleanup(func() { _ = n.api.VolumeRemove(context.Background(), v, true) })
	}
	at := workertest.NewTask("print", "/proc/mounts")
	at.Spec.ContainerSpec.Mounts = []mount.Mount{
		{
			Type:          mount.TypeVolume,
			Source:        name + "-{{.Task.Slot}}",
			Target:        "/named",
			VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{"slot": "{{.Task.Slot}}"}},
		},
		{Type: mount.TypeVolume, Source: name + "-disk", Target: "/disk", VolumeOptions: &mount.VolumeOptions{
			DriverConfig: &mount.Driver{
				Name:    "local",
				Options: map[string]string{"type": "tmpfs", "device": "tmpfs", "o": "size=1m"},
			}}},
		{Type: mount.TypeVolume, Target: "/anonymous"},
		{Type: mount.TypeTmpfs, Target: "/tmpfs", TmpfsOptions: &mount.TmpfsOptions{SizeBytes: 1 << 20, Mode: 0o1770}},
		{
			Type:   mount.TypeTmpfs,
			Target: "/run/bin",
			TmpfsOptions: &mount.TmpfsOptions{
				SizeBytes: 1 << 20,
				Options:   [][]string{{"exec"}, {"uid", "7"}, {"gid", "8"}},
			},
		},
	}
	c := run(t, e, at)
	got := ended(t, e, c, at)
	want := []string{
		" /named ", " /anonymous ", "tmpfs /disk tmpfs",
		"tmpfs /tmpfs tmpfs rw,nosuid,nodev,noexec,relatime,size=1024k,mode=1770",
		"tmpfs /run/bin tmpfs rw,nosuid,nodev,relatime,size=1024k,uid=7,gid=8",
	}
	if strings.Contains(got, "none / overlay") { // gVisor's table
		want = []string{
			" /named ", " /anonymous ", " /disk ", " /tmpfs tmpfs rw,nosuid,noexec,size=1024k,mode=1770",
			" /run/bin tmpfs rw,nosuid,size=1024k,uid=7,gid=8",
		}
	}
	for _, want := range want {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not among the mounts:\n%s", want, got)
		}
	}
	found, err := n.api.ContainerInspect(t.Context(), at.Task.Name())
	if err != nil {
		t.Fatal(err)
	}
	v, err := n.api.VolumeInspect(t.Context(), name+"-1")
	if err != nil || v.Labels["slot"] != "1" || v.Labels[state.LabelService] != "web" ||
		v.Labels[state.LabelSlot] != "1" {
		t.Errorf("the named volume: %+v, %v", v, err)
	}
	if !changed.Load() {
		t.Error("the new volume was not reported")
	}
	data, err := dataVolumes(t, e, name)
	if err != nil || len(data) != 1 || data[0].Name != name+"-1" || data[0].Service != "web" || data[0].Slot != 1 ||
		data[0].Created.IsZero() {
		t.Errorf("volumes with data: %+v, %v", data, err)
	}

	if err := c.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	left := 0
	for _, m := range found.Mounts {
		if _, err := n.api.VolumeInspect(t.Context(), m.Name); m.Type == mount.TypeVolume && err == nil {
			left++
		}
	}
	if left != 2 {
		t.Errorf("%d volumes are left, want the two with a name", left)
	}
	if data, err := dataVolumes(t, e, name); err != nil || len(data) != 1 {
		t.Errorf("without the task, volumes with data: %+v, %v", data, err)
	}
	checkOtherVolumes(t, n, e, name)
}

// dataVolumes leaves out the volumes of other tests, which every node on the engine reports as unclaimed.
func dataVolumes(t *testing.T, e *executor.Executor, prefix string) ([]state.Volume, error) {
	all, err := e.DataVolumes(t.Context())
	return slices.DeleteFunc(all, func(v state.Volume) bool {
		return v.Slot == state.Unclaimed && !strings.HasPrefix(v.Name, prefix)
	}), err
}

func checkOtherVolumes(t *testing.T, n *node, e *executor.Executor, name string) {
	host2 := newNode(t, n.api, func(c *executor.Config) { c.Hostname = "host2" }).life(t)
	if others, err := dataVolumes(t, host2, name); err != nil ||
		len(others) != 0 {
		t.Errorf("another node on the engine has %+v, %v", others, err)
	}
	if _, err := host2.CreateVolume(t.Context(), volume.CreateOptions{Name: name + "-1"}); err != nil {
		t.Fatal(err)
	}
	if given, err := dataVolumes(t, host2, name); err != nil || len(given) != 1 {
		t.Errorf("a node that was given the volume has %+v, %v", given, err)
	}
	// A volume that was created in another way is unclaimed until a task uses it.
	if _, err := n.api.VolumeCreate(t.Context(), volume.CreateOptions{Name: name + "-own"}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.api.VolumeRemove(context.Background(), name+"-own", true) })
	if data, err := dataVolumes(t, e, name); err != nil || len(data) != 2 || data[1].Slot != state.Unclaimed {
		t.Errorf("with a volume that no task uses: %+v, %v", data, err)
	}
	at := workertest.NewTask("run")
	at.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: name + "-own", Target: "/own"}}
	run(t, e, at)
	if data, err := dataVolumes(t, e, name); err != nil || len(data) != 2 || data[1].Name != name+"-own" ||
		data[1].Service != "web" ||
		data[1].Slot != 1 {
		t.Errorf("with a volume made by other means: %+v, %v", data, err)
	}
}
