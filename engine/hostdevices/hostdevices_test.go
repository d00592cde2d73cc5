package hostdevices

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/devices"
)

func TestFind(t *testing.T) {
	dir := t.TempDir()
	link, dangling, file := filepath.Join(dir, "link"), filepath.Join(dir, "gone"), filepath.Join(dir, "file")
	err := errors.Join(os.Symlink("/dev/null", link), os.Symlink("/dev/gone", dangling), os.WriteFile(file, nil, 0o644))
	if err != nil {
		t.Fatal(err)
	}
	if found, err := Find(link, "/dev/a"); err != nil || found[0].Path != "/dev/null" || found[0].Target != "/dev/a" {
		t.Errorf("a link: %+v, %v", found, err)
	}
	for _, source := range []string{dangling, file, dir} {
		if found, err := Find(source, "/dev/a"); !errors.Is(err, ErrMissing) {
			t.Errorf("%s: %+v, %v", source, found, err)
		}
	}
	all, err := Find("/dev", "/dev")
	targets := map[string]bool{}
	for _, f := range all {
		targets[f.Target] = true
	}
	if err != nil || !targets["/dev/zero"] || targets["/dev/ptmx"] || targets["/dev/pts/ptmx"] {
		t.Errorf("all of /dev: %v, %v", targets, err)
	}
}

const twoGPUs = `kind: nvidia.com/gpu
containerEdits: {env: [A=1]}
devices:
  - {name: "10", containerEdits: {deviceNodes: [{path: /dev/nvidia10, hostPath: /dev/zero}]}}
  - {name: "2", containerEdits: {deviceNodes: [{path: /dev/null}]}}
  - {name: GPU-1a, containerEdits: {deviceNodes: [{path: /dev/null}]}}
`

const staleSpec = `{"kind": "example.com/old", "devices": [{"name": "a", "containerEdits":
  {"mounts": [{"hostPath": "/missing/lib.so", "containerPath": "/lib.so"}]}}]}`

func TestChoose(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"gpu.yaml": twoGPUs, "old.json": staleSpec, "bad.yaml": "{", "x": "{"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	specs := ReadSpecs([]string{filepath.Join(dir, "absent"), dir})
	if len(specs.Broken) != 1 {
		t.Errorf("broken: %v, want bad.yaml", specs.Broken)
	}
	for _, c := range []struct {
		entry, want, err string
		isMissing        bool
	}{
		{entry: "nvidia.com/gpu*1", want: "nvidia.com/gpu=2"},
		{entry: "nvidia.com/gpu=all", want: "nvidia.com/gpu=2 nvidia.com/gpu=10"},
		{entry: "nvidia.com/gpu=GPU-1a", want: "nvidia.com/gpu=GPU-1a"},
		{entry: "nvidia.com/gpu*3", err: "it has only 2", isMissing: true},
		{entry: "nvidia.com/gpu=0", err: "and have nvidia.com/gpu=2, nvidia.com/gpu=10", isMissing: true},
		{entry: "amd.com/gpu=all", err: "bad.yaml is not a CDI spec", isMissing: true},
		{entry: "example.com/old=all", err: "old.json names /missing/lib.so, which is missing"},
	} {
		d, _ := devices.Parse(c.entry)
		names, err := specs.Choose(d, AsAccount)
		if c.err == "" && (err != nil || strings.Join(names, " ") != c.want) {
			t.Errorf("%s: %v, %v; want %s", c.entry, names, err, c.want)
		}
		hasText := err != nil && strings.Contains(err.Error(), c.err)
		if c.err != "" && (!hasText || errors.Is(err, ErrMissing) != c.isMissing) {
			t.Errorf("%s: %v, want %q", c.entry, err, c.err)
		}
		if errors.Is(err, ErrBlocked) != (c.err != "" && !c.isMissing) {
			t.Errorf("%s: %v: only a stale spec blocks a device", c.entry, err)
		}
	}
	e, err := specs.Edits([]string{"nvidia.com/gpu=10", "nvidia.com/gpu=2"})
	if err != nil || len(e.Env) != 1 || len(e.Files) != 2 || e.Files[0].Target != "/dev/nvidia10" {
		t.Errorf("the edits of two GPUs: %+v, %v", e, err)
	}
}

func TestAccountsLackASpecAlike(t *testing.T) {
	var texts []string
	for _, home := range []string{t.TempDir(), t.TempDir()} {
		t.Setenv("HOME", home)
		_, err := ReadSpecs([]string{filepath.Join(home, ".config/cdi")}).Edits([]string{"nvidia.com/gpu=0"})
		texts = append(texts, err.Error())
	}
	if texts[0] != texts[1] || !strings.Contains(texts[0], "--output=$HOME/.config/cdi/nvidia.yaml") {
		t.Errorf("the reasons are %q", texts)
	}
}

func TestClosedDeviceIsBlocked(t *testing.T) {
	f := File{Path: filepath.Join(t.TempDir(), "tty")} // access fails for it, even as root
	f.stat.Mode, f.stat.Gid = 0o660, 54321
	err := AsAccount.Check([]File{f}, "rw")
	if !errors.Is(err, ErrBlocked) || !strings.Contains(err.Error(), "group 54321, and reboot the machine") {
		t.Error(err)
	}
}

func TestMissingFilesOfAGPU(t *testing.T) {
	const spec = "{kind: nvidia.com/gpu, devices: [{name: '0', containerEdits: {deviceNodes: [{path: %s}]}}]}"
	for paths, want := range map[string]string{
		"/dev/nvidia-uvm-absent": "create-device-nodes",
		"/dev/nvidia99":          "nvidia-ctk cdi generate",
		"/dev/null /dev/absent":  "<nil>", // a stale spec does not hide a current one
		"/dev/absent /dev/null":  "<nil>",
	} {
		s := ReadSpecs(nil)
		for path := range strings.FieldsSeq(paths) {
			if err := s.add("spec.yaml", fmt.Appendf(nil, spec, path)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Edits(s.Names()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", paths, err, want)
		}
	}
}

func FuzzSpec(f *testing.F) {
	for _, text := range []string{twoGPUs, staleSpec, "kind: a/b\ndevices: [{containerEdits: {hooks: [null]}}]"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, text []byte) {
		s := ReadSpecs(nil)
		if s.add("spec.yaml", text) == nil {
			_, _ = s.Edits(s.Names()) // it must not panic
		}
	})
}
