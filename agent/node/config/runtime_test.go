package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/engine"
)

// dataDirOf02 returns a data directory whose engine version 0.2 has made.
func dataDirOf02(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, part := range []string{"images", "c"} {
		if err := os.MkdirAll(filepath.Join(dir, datadir.Engine, part), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// without is the check of a machine that cannot run some runtimes.
func without(runtimes string) func(string) error {
	return func(runtime string) error {
		if strings.Contains(runtimes, runtime) {
			return errors.New("no " + runtime)
		}
		return nil
	}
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
			{"", "native builtin", "gvisor-landlock, native was impossible: no native; no builtin, false"},
			{"", "", "gvisor-landlock, native was impossible: no native; no builtin, false"},
			{"native", "", "native, chosen with --oci-runtime, true"},
		}},
		"only a new node falls back": {starts: []start{
			{"", "", "native, the default"}, {"", "native builtin", "native, the default, false"},
			{"gvisor-landlock", "native builtin", "gvisor-landlock, chosen with --oci-runtime, true"},
		}},
		"without Landlock only by the flag": {starts: []start{
			{"", "native builtin gvisor-landlock", "gvisor, native was impossible: no native; no builtin; no gvisor-l"},
			{"gvisor-landlock", "gvisor-landlock", "--oci-runtime gvisor-landlock: no gvisor-landlock"},
			{"gvisor-unconfined", "gvisor-landlock", "gvisor-unconfined, chosen with --oci-runtime, true"},
			{"", "", "gvisor-unconfined, chosen with --oci-runtime, false"},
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
			dir, m := t.TempDir(), Stored{OCIRuntime: c.kept}
			if c.of02 {
				dir = dataDirOf02(t)
			}
			for i, s := range c.starts {
				choice, changes, err := m.ChooseRuntime(dir, s.flag, without(s.cannot))
				got := fmt.Sprintf("%s, %s, %t", choice.Name(), choice.Why, changes)
				if err == nil {
					err = KeepRuntime(dir, choice)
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

// Managers refuse a node whose texts are long or have control characters.
func TestReasonsAreOneLine(t *testing.T) {
	failure := errors.New("newuidmap:\n\x1b\xff" + strings.Repeat("ä", 1000))
	check := func(runtime string) error {
		if runtime == engine.LandlockRuntime {
			return nil
		}
		return failure
	}
	dir := t.TempDir()
	if err := KeepRuntime(dir, RuntimeChoice{RuntimeBuiltin, "as 0.3\nstored it"}); err != nil {
		t.Fatal(err)
	}
	old, _, _ := Stored{}.ChooseRuntime(dir, "", check)
	for _, text := range []string{old.Why, defaultRuntime(check).Why, old.Explain(failure, check).String()} {
		if text == "" || len(text) > 512 || strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("%d bytes: %q", len(text), text)
		}
	}
}

// A node that can start no container names another runtime only if that would help.
func TestExplain(t *testing.T) {
	closed := errors.New("closed")
	for name, c := range map[string]struct {
		runtime, cannot string
		err             error
		want            Obstacle
	}{
		"namespaces have gone": {"native", "native builtin", closed, Obstacle{"closed", "gvisor-landlock"}},
		"only native fails":    {"native", "native", closed, Obstacle{"closed", "gvisor"}},
		"only gVisor fails":    {"builtin", "builtin", closed, Obstacle{"closed", "native"}},
		"all fail":             {"native", "native builtin gvisor-landlock", closed, Obstacle{"closed", ""}},
		"it has just passed":   {"builtin", "native", closed, Obstacle{"closed", ""}},
		"nothing has ever run": {
			"", "native builtin gvisor-landlock", closed, Obstacle{"no native; no builtin; no gvisor-landlock", ""},
		},
		"one can run now": {"", "native builtin", closed, Obstacle{"closed", "gvisor-landlock"}},
		"noexec":          {"builtin", "", engine.ErrNoExec, Obstacle{engine.ErrNoExec.Error(), ""}},
		"no process":      {"builtin", "", engine.ErrNoProcess, Obstacle{engine.ErrNoProcess.Error(), ""}},
		"newuidmap":       {"native", "native builtin", engine.ErrRealUsers, Obstacle{engine.ErrRealUsers.Error(), ""}},
	} {
		if got := (RuntimeChoice{Runtime: c.runtime}).Explain(c.err, without(c.cannot)); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
