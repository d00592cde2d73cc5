package house

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var mapRow = regexp.MustCompile("(?m)^\\| `([a-z/]+)` \\|")

// layers returns the folders of the map in ARCHITECTURE.md, from the top down.
func layers(t *testing.T) (order []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(text), "\n## The map\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, row := range mapRow.FindAllStringSubmatch(section, -1) {
		order = append(order, row[1])
	}
	return order
}

// layerOf returns the layer of a directory, or "" if it has none. Each folder in agent is a layer of its own.
func layerOf(order []string, dir string) string {
	depth := 1
	if within(dir, "agent") {
		depth = 2
	}

	names := strings.Split(dir, "/")
	layer := path.Join(names[:min(depth, len(names))]...)
	if !slices.Contains(order, layer) {
		return ""
	}
	return layer
}

// TestLayers: the map has each folder, and a folder imports only those below it. That holds for its tests, too.
func TestLayers(t *testing.T) {
	for _, fault := range layerFaults(layers(t), sources(t)) {
		t.Error(fault)
	}
}

func layerFaults(order []string, all []source) (faults []string) {
	unused := slices.Clone(order)
	for _, s := range all {
		from := layerOf(order, s.dir())
		if from == "" {
			faults = append(faults, s.path+": the map in ARCHITECTURE.md lacks its folder")
			continue
		}
		unused = slices.DeleteFunc(unused, func(layer string) bool { return layer == from })

		above := order[:slices.Index(order, from)]
		for _, imported := range s.ownImports() {
			if slices.Contains(above, layerOf(order, imported)) {
				faults = append(faults, s.path+" imports "+imported+", which is above it: move what both need down")
			}
		}
	}

	for _, layer := range unused {
		faults = append(faults, "the map in ARCHITECTURE.md has "+layer+", which has no code")
	}
	return faults
}

// TestFoldersHaveNoCycle: within a layer, too, folders that lie side by side import each other only one way.
func TestFoldersHaveNoCycle(t *testing.T) {
	if chain := cycle(folderImports(sources(t))); chain != nil {
		t.Errorf("folders import each other: %s", strings.Join(chain, " → "))
	}
}

// folderImports returns the siblings that each folder imports, anywhere below it, without tests.
func folderImports(all []source) map[string][]string {
	graph := map[string][]string{}
	for _, s := range all {
		if s.forTests() {
			continue
		}

		for _, imported := range s.ownImports() {
			if within(imported, s.dir()) || within(s.dir(), imported) {
				continue
			}
			from, to := siblingAbove(s.dir(), imported), siblingAbove(imported, s.dir())
			graph[from] = append(graph[from], to)
		}
	}
	return graph
}

// siblingAbove returns the highest folder that contains dir, and not other.
func siblingAbove(dir, other string) string {
	for path.Dir(dir) != "." && !within(other, path.Dir(dir)) {
		dir = path.Dir(dir)
	}
	return dir
}

// TestLayersFindViolations: the rules can fail.
func TestLayersFindViolations(t *testing.T) {
	file := func(name, imported string) source {
		return parsed(t, name, fmt.Sprintf("package x\nimport %q", module+"/"+imported))
	}

	got := layerFaults([]string{"agent", "agent/rpc", "sched", "mesh"}, []source{
		file("agent/allowed.go", "agent/rpc"),
		file("agent/rpc/up.go", "agent"),
		file("agent/new/new.go", "mesh"),
		file("mesh/relay/up_test.go", "agent/rpc/meshport"),
	})
	want := []string{
		"agent/rpc/up.go imports agent, which is above it: move what both need down",
		"agent/new/new.go: the map in ARCHITECTURE.md lacks its folder",
		"mesh/relay/up_test.go imports agent/rpc/meshport, which is above it: move what both need down",
		"the map in ARCHITECTURE.md has sched, which has no code",
	}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}

	oneWay := []source{file("x/a/deep/f.go", "x/b"), file("x/f.go", "x/a"), file("x/b/f_test.go", "x/a")}
	if got := cycle(folderImports(oneWay)); got != nil {
		t.Errorf("found the cycle %v, want none", got)
	}
	bothWays := append(oneWay, file("x/b/f.go", "x/a"))
	if got, want := cycle(folderImports(bothWays)), []string{"x/a", "x/b", "x/a"}; !slices.Equal(got, want) {
		t.Errorf("found the cycle %v, want %v", got, want)
	}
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
