//go:build linux && !laptop && !go1.28

package main

import (
	"os/exec"
	"strings"
	"testing"
)

// The processes beside containers start without the packages of the node and the commands.
func TestHelpersSkipPackages(t *testing.T) {
	const early, late = "init github.com/elastic/go-seccomp-bpf/arch ", "init github.com/distribution/reference "
	missing := t.TempDir() + "/missing"
	for _, c := range []struct {
		args  []string
		says  string
		skips bool
	}{
		{[]string{"meshswarm", "shim", missing}, "meshswarm shim: open " + missing, true},
		{[]string{"meshswarm", "sandbox", missing}, "meshswarm sandbox: ", true},
		{[]string{"/dev/init", "--", missing}, missing + ": no such file", true},
		{[]string{"/dev/secret-env", "--", missing}, missing + ": no such file", true},
		{[]string{"meshswarm", "-test.list", "^$"}, late, false},
	} {
		cmd := &exec.Cmd{Path: "/proc/self/exe", Args: c.args, Env: []string{"GODEBUG=inittrace=1"}}
		data, _ := cmd.CombinedOutput()
		out := string(data)
		if skipped := !strings.Contains(out, early) && !strings.Contains(out, late); skipped != c.skips {
			t.Errorf("%q has skipped packages: %v, want %v", c.args, skipped, c.skips)
		}
		if !strings.Contains(out, c.says) {
			t.Errorf("%q does not say %q:\n%s", c.args, c.says, out[max(0, len(out)-500):])
		}
	}
}

// The runtime traces only the packages that it initializes itself. The scripts show that those which a command needs
// later work.
func TestCommandsPostponePackages(t *testing.T) {
	const kernel = "init gvisor.dev/gvisor/pkg/sentry/syscalls/linux "
	const schemas = "init github.com/santhosh-tekuri/jsonschema/v6 "
	for _, c := range []struct {
		args      []string
		postpones bool
	}{
		{[]string{"meshswarm", "--version"}, true},
		{[]string{"/somewhere/runsc", "--version"}, false},
	} {
		cmd := &exec.Cmd{Path: "/proc/self/exe", Args: c.args, Env: []string{"GODEBUG=inittrace=1"}}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%q: %v\n%s", c.args, err, out[max(0, len(out)-500):])
		}

		for _, line := range []string{kernel, schemas} {
			if postponed := !strings.Contains(string(out), line); postponed != c.postpones {
				t.Errorf("%q has postponed %q: %v, want %v", c.args, line, postponed, c.postpones)
			}
		}
	}
}
