package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Parents returns the ID of each node's parent process, which runs the agent as its child.
func (l *Lab) Parents(t testing.TB) []int {
	t.Helper()
	var pids []int
	for line := range strings.Lines(l.Control(t, "ps")) {
		if f := strings.Fields(line); len(f) > 3 && strings.HasPrefix(f[0], "node") {
			pid, err := strconv.Atoi(f[3])
			if err != nil {
				t.Fatalf("lab ps: %v in %q", err, line)
			}
			pids = append(pids, pid)
		}
	}
	if len(pids) != l.Nodes {
		t.Fatalf("%d agents of %d nodes", len(pids), l.Nodes)
	}
	return pids
}

// Agents returns the process IDs of the nodes' agents.
func (l *Lab) Agents(t testing.TB) (pids []int) {
	t.Helper()
	for _, parent := range l.Parents(t) {
		pids = append(pids, AgentOf(t, parent))
	}
	return pids
}

// AgentOf returns the ID of the process that does the work of a node.
func AgentOf(t testing.TB, parent int) int {
	t.Helper()
	all := Children(parent)
	if len(all) != 1 {
		t.Fatalf("process %d has the children %v", parent, all)
	}
	return all[0]
}

// Children returns the IDs of the children of a process. It does not read all processes: beside other labs that would
// take longer than some children live.
func Children(parent int) (pids []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	slices.Sort(pids)
	return slices.Compact(pids)
}

// Zombie reports whether a process has ended, but has no parent that waits for it, as in a container without an init.
func Zombie(pid int) bool {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(b), ") ")
	return strings.HasPrefix(rest, "Z")
}

// ProcKiB returns the sum of fields in a file under /proc that have values in kB.
func ProcKiB(t testing.TB, path string, fields ...string) (sum int) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range fields {
		var n int
		_, rest, _ := strings.Cut(string(text), "\n"+field)
		if _, err := fmt.Sscan(rest, &n); err != nil {
			t.Fatalf("%s in %s: %v", field, path, err)
		}
		sum += n
	}
	return sum
}
