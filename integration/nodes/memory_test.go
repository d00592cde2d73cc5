package nodes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// The memory limits of an idle node, in KiB.
const (
	maxAgentRSS       = 40 << 10
	maxAgentOwn       = 16 << 10
	maxSandboxPrivate = 6 << 10
	maxParentPrivate  = 6 << 10
)

// TestMemory measures idle agents, their parents, and sandboxes.
func TestMemory(t *testing.T) {
	// A copy, as users have it: of the file that the linker has just written, the kernel maps up to 6 MiB more.
	program := lab.InstallCopy(t, lab.Binary(t))
	// Most of an agent's resident memory is that file, and in some starts up to 5 MiB more of it are mapped. So the
	// limit is for the best of some starts. That of the agent's own memory is for each.
	var l *lab.Lab
	for start := 1; ; start++ {
		l = lab.NewOf(t, program, lab.EngineHost(t), 3, 1)
		rss := largestAgent(t, l)
		if rss <= maxAgentRSS {
			break
		}
		if start == 5 {
			t.Errorf("an idle agent is above %d KiB RSS in each of %d starts, last with %d", maxAgentRSS, start, rss)
			break
		}
		l.Control(t, "down")
	}
	for i, pid := range l.Parents(t) {
		private := lab.ProcKiB(t, fmt.Sprintf("/proc/%d/smaps_rollup", pid), "Private_Clean:", "Private_Dirty:")
		t.Logf("parent of node%d: %.1f MiB private", i+1, float64(private)/1024)
		if private > maxParentPrivate {
			t.Errorf("parent of node%d: %d KiB private, limit %d", i+1, private, maxParentPrivate)
		}
	}
	l.Deploy(t, "--name", "idle", "--replicas", "3", images.Probe)
	var sandboxes []string
	for _, task := range strings.Fields(l.On(t, 1, "service", "ps", "-q", "--no-trunc",
		"--filter", "desired-state=running", "idle")) {
		sandboxes = append(sandboxes,
			strings.Fields(l.OnEngine(t, "ps", "-q", "--filter", "label=meshswarm.sandbox="+task))...)
	}
	if len(sandboxes) != 3 {
		t.Fatalf("%d sandboxes of three tasks", len(sandboxes))
	}
	pids := l.OnEngine(t, append([]string{"inspect", "--format", "{{.State.Pid}}"}, sandboxes...)...)
	for _, pid := range strings.Fields(pids) {
		private := lab.ProcKiB(t, "/proc/"+pid+"/smaps_rollup", "Private_Clean:", "Private_Dirty:")
		t.Logf("sandbox %s: %.1f MiB private", pid, float64(private)/1024)
		if private > maxSandboxPrivate {
			t.Errorf("sandbox %s: %d KiB private, limit %d", pid, private, maxSandboxPrivate)
		}
	}
}

// largestAgent returns the most resident memory of an agent in KiB, and checks how much each has of its own.
func largestAgent(t *testing.T, l *lab.Lab) (most int) {
	t.Helper()
	for i, pid := range l.Agents(t) {
		status := fmt.Sprintf("/proc/%d/status", pid)
		rss, own := lab.ProcKiB(t, status, "VmRSS:"), lab.ProcKiB(t, status, "RssAnon:")
		t.Logf("idle agent of node%d: %.1f MiB RSS, %.1f its own", i+1, float64(rss)/1024, float64(own)/1024)
		if own > maxAgentOwn {
			t.Errorf("idle agent of node%d: %d KiB of its own, limit %d", i+1, own, maxAgentOwn)
		}
		most = max(most, rss)
	}
	return most
}
