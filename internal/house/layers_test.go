package house

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// lower are the directories below the agent, and upper those that they must not depend on. Unlike the table of rooms,
// this rule has no exceptions.
var (
	lower = []string{"internal", "mesh", "netstack", "raft", "sched", "secrets"}
	upper = []string{"agent", "cmd"}
)

func withinAny(dir string, parents []string) bool {
	return slices.ContainsFunc(parents, func(parent string) bool { return within(dir, parent) })
}

// TestLayers: no file of a lower package imports agent or cmd, not even a test, and not through other packages.
func TestLayers(t *testing.T) {
	for _, chain := range upwardImports(sources(t)) {
		t.Errorf("%s: move what both sides need to a lower package", chain)
	}
}

// TestRoomsHaveNoCycle: the table of rooms is an order.
func TestRoomsHaveNoCycle(t *testing.T) {
	if chain := cycle(rooms); chain != nil {
		t.Errorf("rooms may import each other: %s", strings.Join(chain, " → "))
	}
	for leaf := range leaves {
		if len(rooms[leaf]) > 0 {
			t.Errorf("the leaf %s may import %v", leaf, rooms[leaf])
		}
	}
}

// TestLayersFindViolations: both rules can fail.
func TestLayersFindViolations(t *testing.T) {
	file := func(name, imported string) source {
		return parsed(t, name, fmt.Sprintf("package x\nimport %q", module+"/"+imported))
	}
	got := upwardImports([]source{
		file("mesh/direct.go", "agent/rpc"),
		file("raft/indirect_test.go", "integration/helper"),
		file("integration/helper/helper.go", "cmd/compose"),
		file("sched/allowed.go", "integration/other"),
		file("integration/other/other_test.go", "agent"), // importers do not get a package's tests
		file("agent/allowed.go", "mesh"),
	})
	want := []string{"mesh/direct.go → agent/rpc", "raft/indirect_test.go → integration/helper → cmd/compose"}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, not %q", got, want)
	}
	for table, want := range map[string][]string{
		"a: b c\nb: c\nc:\n":       nil,
		"a: b\nb: c\nc: d\nd: b\n": {"b", "c", "d", "b"},
	} {
		if got := cycle(parseRooms(table)); !slices.Equal(got, want) {
			t.Errorf("found the cycle %v in %q, not %v", got, table, want)
		}
	}
}

// upwardImports returns a chain of imports for each file of a lower package that depends on an upper one.
func upwardImports(all []source) (chains []string) {
	graph := map[string][]string{} // from files, and from packages without their tests
	for _, s := range all {
		for _, imported := range s.imports() {
			if rel, ours := strings.CutPrefix(imported, module+"/"); ours {
				graph[s.path] = append(graph[s.path], rel)
			}
		}
		if !s.test() {
			graph[s.dir()] = append(graph[s.dir()], graph[s.path]...)
		}
	}
	for _, s := range all {
		if !withinAny(s.dir(), lower) {
			continue
		}
		if chain := findPath(graph, s.path, func(dir string) bool { return withinAny(dir, upper) }); chain != nil {
			chains = append(chains, strings.Join(chain, " → "))
		}
	}
	return chains
}

// cycle returns a path from a node of the graph back to that node, or nil if there is none.
func cycle(graph map[string][]string) []string {
	for _, start := range slices.Sorted(maps.Keys(graph)) {
		if chain := findPath(graph, start, func(node string) bool { return node == start }); chain != nil {
			return chain
		}
	}
	return nil
}

// findPath returns the shortest path of at least one step from start to a goal, or nil if there is none.
func findPath(graph map[string][]string, start string, goal func(string) bool) []string {
	seen := map[string]bool{}
	for queue := [][]string{{start}}; len(queue) > 0; queue = queue[1:] {
		chain := queue[0]
		for _, next := range graph[chain[len(chain)-1]] {
			if seen[next] {
				continue
			}
			seen[next] = true
			longer := append(slices.Clone(chain), next)
			if goal(next) {
				return longer
			}
			queue = append(queue, longer)
		}
	}
	return nil
}
