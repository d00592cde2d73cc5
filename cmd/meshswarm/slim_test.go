//go:build linux && !laptop && !go1.27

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
