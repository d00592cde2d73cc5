package skiptest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// Selected reports whether the command line selects tests by name. Only then do labs run: the tests that start
// containers or whole swarms, which would take `go test ./...` hours. The flags must have been parsed.
func Selected() bool {
	for _, name := range []string{"test.run", "test.bench", "test.fuzz"} {
		if flag.Lookup(name).Value.String() != "" {
			return true
		}
	}
	return false
}

var announced sync.Once

// Lab skips a lab that is not Selected, or fails it in strict mode. It is for packages that also have unit tests.
func Lab(t testing.TB) {
	t.Helper()
	if Selected() {
		return
	}
	announced.Do(func() { AnnounceLabs("") })
	Lacks(t, "a lab runs only if -run selects it")
}

// AnnounceLabs tells the user how to run the labs of the package in the working directory. setup is a command that has
// to come first, or empty.
func AnnounceLabs(setup string) {
	command := "go test " + packagePath() + " -run . -timeout 0 -v"
	if setup != "" {
		command = setup + " && " + command
	}
	out := os.Stderr
	if !testing.Verbose() { // the go command discards the output of a package that passes
		if visible := goStderr(); visible != nil {
			defer visible.Close()
			out = visible
		}
	}
	fmt.Fprintln(out, "labs skipped; to run them:", command)
}

// packagePath returns the path from the module's root to the working directory, or "." outside a module.
func packagePath() string {
	dir, _ := os.Getwd() // without it, no root is found
	for root := dir; root != filepath.Dir(root); root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			return "." + dir[len(root):]
		}
	}
	return "."
}
