package local

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
)

func TestRootSteps(t *testing.T) {
	profile := finding{"user namespaces", "limited", "", "echo … | sudo tee"}
	port := finding{"published ports", "limited", "", "sudo sysctl"}
	others := []finding{
		profile, port, port, {"UDP buffers", "limited", "", "sudo more"}, {"published ports", "limited", "", "free it"},
	}
	want := []enroll.RootStep{{For: forNative, Command: profile.Fix}, {For: "ports 80 and 443", Command: port.Fix}}
	for _, c := range []struct {
		finding
		noTasks bool
		want    []enroll.RootStep
	}{
		{finding{Check: "engine", State: "broken"}, false, want},
		{finding{Check: "runtime", State: "limited"}, false, want},
		{finding{Check: "runtime", State: "limited"}, true, want[1:]},
		{finding{Check: "engine", State: "ok"}, false, want[1:]},
	} {
		if diff := cmp.Diff(c.want, rootSteps(append(others, c.finding), c.noTasks)); diff != "" {
			t.Errorf("with %v, without tasks %v:\n%s", c.finding, c.noTasks, diff)
		}
	}
}

// FuzzKills also checks logind's rules: an exclusion wins over the list of accounts, and that over the switch.
func FuzzKills(f *testing.F) {
	for settings, want := range map[string]bool{
		"":                                  false,
		"KillUserProcesses=no\n":            false,
		"NAutoVTs=6\nKillUserProcesses=yes": true,
		"KillUserProcesses=no\nKillOnlyUsers=bob ada\n": true,
		"KillUserProcesses=yes\nKillOnlyUsers=bob\n":    false,
		"KillOnlyUsers=ada\nKillExcludeUsers=ada\n":     false,
	} {
		if f.Add(settings); kills(settings, "ada") != want {
			f.Errorf("%q: want %v", settings, want)
		}
	}
	f.Fuzz(func(t *testing.T, settings string) {
		if kills(settings+"\nKillExcludeUsers=ada", "ada") {
			t.Error("an excluded account is killed")
		}
	})
}

func TestEnrollRefusesFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--join one": "--join is not for", "--token-file -": "--token-file is not for", "--help": "help",
		"--label a=b ssh://two": "name the machines first", "--data-path-port 70000": "write a port",
	} {
		e := enrolment{Request: enroll.Request{Up: strings.Fields(args + " --data-dir " + t.TempDir())}}
		if err := e.parseUp(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}
