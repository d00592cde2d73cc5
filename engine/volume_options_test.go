package engine

import (
	"fmt"
	"strings"
	"testing"
)

func TestVolumeOptions(t *testing.T) {
	for _, c := range []struct{ kind, key, value, want string }{
		{"tmpfs", "device", "tmpfs", "1777 <nil> [] []"},
		{"tmpfs", "o", "size=3m,uid=5,mode=700,noexec", "700 5:0 [noexec] [size=3m]"},
		{"tmpfs", "o", "gid=6,ro,noatime", "1777 0:6 [ro] []"},
		{"tmpfs", "o", "size=3m,nr_inodes=9", "1777 <nil> [] [size=3m nr_inodes=9]"},
		{"ramfs", "o", "size=3m", "1777 <nil> [] []"},
		{"tmpfs", "o", "mpol=bind", `cannot apply the volume option "mpol"`},
		{"tmpfs", "size", "1g", `cannot apply the volume option "size"`},
		{"tmpfs", "o", "uid=www", "needs a number"},
		{"tmpfs", "o", "mode=9", "needs an octal number"},
		{"nfs", "o", "addr=files", "mounts no file systems"},
	} {
		o, err := parseVolumeOptions(volumeRecord{Options: map[string]string{"type": c.kind, c.key: c.value}})
		got := fmt.Sprintf("%o %v %v %v", o.mode, o.owner, o.flags, o.limits)
		if got != c.want && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with %s=%s: got %q, %v; want %q", c.kind, c.key, c.value, got, err, c.want)
		}
	}
}
