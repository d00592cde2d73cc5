package local

import (
	"os/user"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/state"
)

var ada = &user.User{Uid: "1000", Username: "ada"}

func TestFindingSteps(t *testing.T) {
	profile := api.Finding{Check: "user namespaces", Fix: "echo … | sudo tee", ForRoot: true}
	port := api.Finding{Check: "published ports", Fix: "sudo sysctl", ForRoot: true}
	tasks := api.Finding{Check: appArmorCheck, Fix: "sudo apparmor_parser", ForRoot: true}
	others := []api.Finding{
		profile, tasks, port, port, {Check: "UDP buffers", Fix: "sudo more"},
		{Check: "published ports", Fix: "free it: sudo ss -ltp shows its program"},
	}
	want := []enroll.RootStep{
		{For: forNative, Command: profile.Fix}, {For: forImages, Command: tasks.Fix},
		{For: forPorts, Command: port.Fix},
	}
	for _, c := range []struct {
		check, state string
		noTasks      bool
		want         []enroll.RootStep
	}{
		{"engine", "broken", false, want},
		{"runtime", "limited", false, want},
		{"runtime", "limited", true, want[2:]},
		{"engine", "ok", false, want[2:]},
	} {
		found := append(others, api.Finding{Check: c.check, State: c.state})
		if diff := cmp.Diff(c.want, findingSteps(found, c.noTasks)); diff != "" {
			t.Errorf("%s is %s, without tasks %v:\n%s", c.check, c.state, c.noTasks, diff)
		}
	}
}

func TestDropInStep(t *testing.T) {
	const timeout, delegate, reexec = "TimeoutStopSec=15min", "Delegate=cpu memory pids", "daemon-reexec"
	for name, c := range map[string]struct {
		stopTime, controllers, state string
		want                         []string
	}{
		"Debian":               {"2min", "cpu memory pids", "active", []string{timeout}},
		"no time limit":        {"infinity", "cpu cpuset io memory pids", "active", nil},
		"just enough time":     {"15min", "cpu memory pids", "active", nil},
		"Ubuntu 24.04":         {"5s", "cpu memory pids", "active", []string{timeout}},
		"Ubuntu 22.04":         {"5s", "memory pids", "active", []string{timeout, delegate, reexec}},
		"RHEL without a login": {"2min", "cpuset memory pids", "inactive", []string{timeout, delegate}},
	} {
		var command string
		for _, step := range dropInStep(ada, map[string]string{
			"TimeoutStopUSec": c.stopTime, "DelegateControllers": c.controllers, "ActiveState": c.state,
		}) {
			command += step.Command
		}
		var got []string
		for _, part := range []string{timeout, delegate, reexec} {
			if strings.Contains(command, part) {
				got = append(got, part)
			}
		}
		if !cmp.Equal(got, c.want) || (command == "") != (c.want == nil) {
			t.Errorf("%s: got %q, want a command with %q", name, command, c.want)
		}
	}
	if steps := dropInStep(ada, nil); steps != nil {
		t.Errorf("without an answer of systemd: %v", steps)
	}
}

func TestRootLeftovers(t *testing.T) {
	words := strings.Fields(state.AllowPorts(80))
	portsFile := words[len(words)-1]
	root := fstest.MapFS{
		portsFile[1:]: {},
		"etc/systemd/system/user@1001.service.d/zz-meshswarm.conf": {},
		"var/lib/systemd/linger/ada":                               {},
	}
	want := []string{"low ports for all accounts: sudo rm " + portsFile, "lingering: sudo loginctl disable-linger 1000"}
	if diff := cmp.Diff(want, rootLeftovers(root, ada)); diff != "" {
		t.Error(diff)
	}
}

func TestLowPorts(t *testing.T) {
	sites := enroll.RootStep{For: forPorts, Command: state.AllowPorts(80)}
	mail := enroll.RootStep{For: "ports from 25 on", Command: state.AllowPorts(25)}
	for name, c := range map[string]struct {
		lowest, first uint32
		steps, want   []enroll.RootStep
	}{
		"no published port":       {0, 1024, []enroll.RootStep{sites}, []enroll.RootStep{sites}},
		"one that sites cover":    {443, 1024, []enroll.RootStep{sites}, []enroll.RootStep{sites}},
		"mail on a new machine":   {25, 1024, []enroll.RootStep{sites}, []enroll.RootStep{mail}},
		"mail after the step":     {25, 80, nil, []enroll.RootStep{mail}},
		"a machine that has more": {25, 0, nil, nil},
	} {
		if diff := cmp.Diff(c.want, withLowPorts(c.steps, c.lowest, c.first)); diff != "" {
			t.Errorf("%s:\n%s", name, diff)
		}
	}
}
