package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/internal/datadir"
)

// folderOf02 returns a data directory whose engine version 0.2 has made.
func folderOf02(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, part := range []string{"images", "c"} {
		if err := os.MkdirAll(filepath.Join(dir, datadir.Engine, part), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestChooseRuntime(t *testing.T) {
	// A start has a flag, and a machine that cannot run some runtimes. Its result is the runtime, the reason and
	// whether containers have to stop; or the error.
	type start struct{ flag, cannot, want string }
	for name, c := range map[string]struct {
		of02   bool
		kept   string
		starts []start
	}{
		"new": {starts: []start{{"", "", "native, the default, false"}, {"", "native", "native, the default, false"}}},
		"new without native": {starts: []start{
			{"", "native", "gvisor, native was impossible: no native, false"},
			{"", "", "gvisor, native was impossible: no native, false"},
		}},
		"nothing runs at first": {starts: []start{
			{"", "native builtin gvisor-landlock", "gvisor, native was impossible"},
			{"", "", "native, the default, true"},
		}},
		"new without namespaces": {starts: []start{
			{"", "native builtin", "gvisor-landlock, native was impossible: no native, false"},
			{"", "", "gvisor-landlock, native was impossible: no native, false"},
			{"native", "", "native, chosen with --oci-runtime, true"},
		}},
		"gVisor stays without node.json": {starts: []start{
			{"builtin", "", "gvisor, chosen with --oci-runtime, false"}, {"", "", "gvisor, chosen"},
		}},
		"no fall back from gVisor": {starts: []start{{"builtin", "builtin", "gvisor, chosen"}}},
		"of 0.2": {of02: true, starts: []start{
			{"", "", "gvisor, kept from version 0.2, false"},
			{"native", "native", "--oci-runtime native: no native"},
			{"", "", "gvisor, kept from version 0.2, false"},
			{"native", "", "native, chosen with --oci-runtime, true"},
			{"builtin", "builtin", "--oci-runtime builtin: no builtin"},
			{"", "", "native, chosen with --oci-runtime, false"},
		}},
		"of 0.2 with crun": {of02: true, kept: "/bin/crun", starts: []start{
			{"crun", "", "crun, chosen with --oci-runtime, false"},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, m := t.TempDir(), Stored{Flags: Flags{OCIRuntime: c.kept}}
			if c.of02 {
				dir = folderOf02(t)
			}
			for i, s := range c.starts {
				choice, changes, err := m.ChooseRuntime(dir, s.flag, func(runtime string) error {
					if strings.Contains(s.cannot, runtime) {
						return errors.New("no " + runtime)
					}
					return nil
				})
				got := fmt.Sprintf("%s, %s, %t", choice.Name(), choice.Why, changes)
				if err == nil {
					err = m.KeepRuntime(dir, choice)
				}
				if err != nil {
					got = err.Error()
				}
				if !strings.HasPrefix(got, s.want) {
					t.Errorf("start %d: %q, want %q", i+1, got, s.want)
				}
			}
		})
	}
}
