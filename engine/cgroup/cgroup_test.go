package cgroup

import (
	"fmt"
	"os"
	"testing"
	"testing/fstest"

	"github.com/docker/docker/api/types/container"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// Above its limit, a container in the machine's kernel loses its largest process, and one in gVisor all of them.
func TestGroupMemory(t *testing.T) {
	s := Manager{controllers: []string{"memory"}}
	for native, want := range map[bool]map[string]string{
		true:  {"memory.max": "1000"},
		false: {"memory.max": fmt.Sprint(1000 + shim.RuntimeMemory), "memory.oom.group": "1"},
	} {
		if diff := cmp.Diff(want, s.GroupLimits(container.Resources{Memory: 1000}, native)); diff != "" {
			t.Errorf("native %t, want (-) and got (+):\n%s", native, diff)
		}
	}
}

func TestOutlivesLogins(t *testing.T) {
	const slice = "/user.slice/user-1000.slice"
	for name, c := range map[string]struct {
		account, lingering, group string
		want                      bool
	}{
		"lingering":               {"ada", "ada", "/system.slice/cron.service", true},
		"another account lingers": {"ada", "bob", "/system.slice/cron.service", false},
		"no name":                 {"", "bob", "/system.slice/cron.service", false},
		"in a login":              {"ada", "bob", slice + "/session-3.scope", false},
		"in the account's unit":   {"ada", "bob", slice + "/user@1000.service/app.slice/meshswarm.service", true},
	} {
		root := fstest.MapFS{
			"var/lib/systemd/linger/" + c.lingering:    {},
			fmt.Sprintf("proc/%d/cgroup", os.Getpid()): {Data: []byte("0::" + c.group + "\n")},
		}
		if got := outlivesLogins(root, 1000, c.account); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
