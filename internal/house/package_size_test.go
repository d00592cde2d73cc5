package house

import (
	"fmt"
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
)

const (
	// maxFiles is the number of a package's files, without its tests.
	maxFiles = 45
	// maxMethods is the number of a type's methods. One that is spread over many small files is still one big type.
	maxMethods = 60
)

// largePackages and largeTypes are the exceptions. Their numbers may only fall.
var (
	largePackages = map[string]int{
		"netstack": 59, // stack, proxy, egress and published ports refer to each other in both directions
		"sched":    57, // most files work on the board, and packages would have to export all of it
	}
	largeTypes = map[string]int{
		"agent/engine.Engine": 132, // Docker's routers demand one backend for all their routes
		"cmd/compose.load":    77,  // the conversion of each key of a Compose file reports its errors and notes here
		"sched.board":         150, // one pass over one board is the scheduler's design
	}
)

func TestPackageSize(t *testing.T) {
	for _, text := range tooLarge(filesByPackage(sources(t)), maxFiles, largePackages) {
		t.Errorf("files of a package (largePackages): %s", text)
	}
}

func TestTypeSize(t *testing.T) {
	for _, text := range tooLarge(methodsByType(sources(t)), maxMethods, largeTypes) {
		t.Errorf("methods of a type (largeTypes): %s", text)
	}
}

func filesByPackage(all []source) map[string]int {
	files := map[string]int{}
	for _, s := range all {
		if !s.test() {
			files[s.dir()]++
		}
	}
	return files
}

// methodsByType has keys like "sched.board". Methods in tests do not count.
func methodsByType(all []source) map[string]int {
	methods := map[string]int{}
	for _, s := range all {
		for _, d := range s.tree.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && !s.test() {
				methods[typeName(s, f.Recv.List[0].Type)]++
			}
		}
	}
	return methods
}

// tooLarge describes the counts above the limit or their exception, and the exceptions that allow more than is needed.
func tooLarge(counts map[string]int, limit int, exceptions map[string]int) (found []string) {
	for name, n := range counts {
		if most := max(limit, exceptions[name]); n > most {
			found = append(found, fmt.Sprintf("%s has %d, more than %d: split it", name, n, most))
		}
	}
	for name, most := range exceptions {
		if n := counts[name]; n <= limit {
			found = append(found, fmt.Sprintf("%s has only %d: remove its exception", name, n))
		} else if n < most {
			found = append(found, fmt.Sprintf("%s has only %d: lower its exception to that", name, n))
		}
	}
	slices.Sort(found)
	return found
}

func TestSizesOfPackagesAndTypesFindViolations(t *testing.T) {
	all := []source{
		parsed(t, "a/a.go", "package a\nfunc f() {}\nfunc (T) m() {}\nfunc (*u[K, V]) m() {}"),
		parsed(t, "a/b.go", "package a\nfunc (*T) n() {}"),
		parsed(t, "a/a_test.go", "package a\nfunc (T) o() {}"),
		parsed(t, "a/b/b.go", "package b\nfunc (T) m() {}"),
	}
	if got, want := filesByPackage(all), (map[string]int{"a": 2, "a/b": 1}); !maps.Equal(got, want) {
		t.Errorf("counted the files %v, not %v", got, want)
	}
	if got, want := methodsByType(all), (map[string]int{"a.T": 2, "a.u": 1, "a/b.T": 1}); !maps.Equal(got, want) {
		t.Errorf("counted the methods %v, not %v", got, want)
	}
	for _, c := range []struct {
		name             string
		count, exception int
		want             string
	}{
		{"at the limit", 10, 0, ""},
		{"above it", 11, 0, "x has 11, more than 10: split it"},
		{"at its exception", 20, 20, ""},
		{"above its exception", 21, 20, "x has 21, more than 20: split it"},
		{"below its exception", 19, 20, "x has only 19: lower its exception to that"},
		{"no exception any more", 10, 20, "x has only 10: remove its exception"},
	} {
		exceptions := map[string]int{}
		if c.exception > 0 {
			exceptions["x"] = c.exception
		}
		if got := strings.Join(tooLarge(map[string]int{"x": c.count}, 10, exceptions), "; "); got != c.want {
			t.Errorf("%s: found %q, not %q", c.name, got, c.want)
		}
	}
}
