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
	want := []enroll.RootStep{{For: profile.Check, Command: profile.Fix}, {For: "ports 80 and 443", Command: port.Fix}}
	for engine, want := range map[string][]enroll.RootStep{"broken": want, "ok": want[1:]} {
		if diff := cmp.Diff(want, rootSteps(append(others, finding{Check: "engine", State: engine}))); diff != "" {
			t.Errorf("with an engine that is %s:\n%s", engine, diff)
		}
	}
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
