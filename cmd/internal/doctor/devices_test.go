package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/meshswarm/meshswarm/engine/hostdevices"
)

func TestLateGroups(t *testing.T) {
	stick, port, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer stick.Close()
	defer port.Close()
	if err := port.Chmod(0o660); err != nil {
		t.Fatal(err)
	}
	files, err := hostdevices.Find(port.Name(), "/dev/ttyACM0")
	if err != nil {
		t.Fatal(err)
	}
	gid, _ := files[0].Group()
	files = append(files, files[0]) // a group is named once
	for name, c := range map[string]struct {
		ofAccount []string
		ofNode    []int
		want      int
	}{
		"joined after the node's start": {[]string{fmt.Sprint(gid)}, []int{gid + 1}, 1},
		"joined before":                 {[]string{fmt.Sprint(gid)}, []int{gid}, 0},
		"not joined":                    {nil, []int{gid + 1}, 0},
	} {
		if got := lateGroups(files, c.ofAccount, c.ofNode); len(got) != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestStaleCDISpec(t *testing.T) {
	dir := t.TempDir()
	const spec = `{kind: nvidia.com/gpu, devices: [{name: "0", containerEdits: {mounts: [{hostPath: /absent.so}]}}]}`
	file := filepath.Join(dir, "gpu.yaml")
	if err := os.WriteFile(file, []byte(spec), 0o644); err != nil {
		t.Fatal(err)
	}
	found := cdiFindings(hostdevices.ReadSpecs([]string{dir}), []string{"nvidia.com/gpu=0", "nvidia.com/gpu*1"},
		hostdevices.AsAccount)
	want := "/absent.so, which is missing: run `nvidia-ctk cdi generate --output=" + file
	if len(found) != 1 || !strings.Contains(fmt.Sprint(found), want) {
		t.Errorf("%v, want one finding with %q", found, want)
	}
}
