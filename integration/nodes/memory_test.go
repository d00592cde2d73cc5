package nodes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// The memory limits of an idle node, in KiB.
const (
	// After a trim, a manager maps about 40 MiB again within seconds, most of it pages of the program. Without a trim
	// it has more than 50 MiB.
	maxAgentRSS       = 44 << 10
	maxAgentOwn       = 16 << 10
	maxSandboxPrivate = 6 << 10
	maxParentPrivate  = 6 << 10
)

// TestMemory measures idle agents, their parents, and sandboxes.
//
//test:tags alone
func TestMemory(t *testing.T) {
	// A copy, as users have it: of the file that the linker has just written, the kernel maps up to 6 MiB more.
	program := lab.InstallCopy(t, lab.Binary(t))
	l := lab.NewOf(t, program, lab.DockerHost(t), 3, 1)
	// An agent returns what its start has used once it is idle, and maps again at once what it still needs. So it has
	// to stay below the limit for a while.
	agents, above := l.Agents(t), time.Now()
	lab.Eventually(t, 2*time.Minute, "agents stay below their limit of resident memory", func() error {
		for i, pid := range agents {
			if rss, _ := residentKiB(t, pid); rss > maxAgentRSS {
				above = time.Now()
				return fmt.Errorf("agent of node%d: %d KiB RSS, limit %d", i+1, rss, maxAgentRSS)
			}
		}
		if below := time.Since(above); below < 8*time.Second {
			return fmt.Errorf("only for %s", below)
		}
		return nil
	})
	for i, pid := range agents {
		rss, own := residentKiB(t, pid)
		t.Logf("idle agent of node%d: %.1f MiB RSS, %.1f its own", i+1, float64(rss)/1024, float64(own)/1024)
		if own > maxAgentOwn {
			t.Errorf("idle agent of node%d: %d KiB of its own, limit %d", i+1, own, maxAgentOwn)
		}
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
	for task := range strings.FieldsSeq(l.On(t, 1, "service", "ps", "-q", "--no-trunc",
		"--filter", "desired-state=running", "idle")) {
		sandboxes = append(sandboxes,
			strings.Fields(l.OnEngine(t, "ps", "-q", "--filter", "label=meshswarm.sandbox="+task))...)
	}
	if len(sandboxes) != 3 {
		t.Fatalf("%d sandboxes of three tasks", len(sandboxes))
	}
	pids := l.OnEngine(t, append([]string{"inspect", "--format", "{{.State.Pid}}"}, sandboxes...)...)
	for pid := range strings.FieldsSeq(pids) {
		private := lab.ProcKiB(t, "/proc/"+pid+"/smaps_rollup", "Private_Clean:", "Private_Dirty:")
		t.Logf("sandbox %s: %.1f MiB private", pid, float64(private)/1024)
		if private > maxSandboxPrivate {
			t.Errorf("sandbox %s: %d KiB private, limit %d", pid, private, maxSandboxPrivate)
		}
	}
}

// residentKiB returns the resident memory of a process, and how much of that is its own, not a file's.
func residentKiB(t *testing.T, pid int) (all, own int) {
	t.Helper()
	status := fmt.Sprintf("/proc/%d/status", pid)
	return lab.ProcKiB(t, status, "VmRSS:"), lab.ProcKiB(t, status, "RssAnon:")
}
