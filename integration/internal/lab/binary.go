package lab

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const defaultBinary = "bin/meshswarm"

// build brings a program of the checkout in dir up to date, unless the user has named a binary. It goes through make,
// so that the flags and the version are the same, and Go neither compiles nor links what is already current.
func build(dir, target string) error {
	if os.Getenv(envBinary) != "" {
		return nil
	}
	// Of the packages that start together, only the first has work to do.
	lock, err := os.OpenFile(filepath.Join(dir, "Makefile"), os.O_RDWR, 0)
	if err == nil {
		defer lock.Close()
		err = unix.Flock(int(lock.Fd()), unix.LOCK_EX)
	}
	if err != nil {
		return fmt.Errorf("lock the checkout for a build (%s names a finished binary): %w", envBinary, err)
	}
	if out, err := exec.Command("make", "-C", dir, target).CombinedOutput(); err != nil {
		return fmt.Errorf("make %s: %w\n%s", target, err, out)
	}
	return nil
}

// Binary returns the path of the meshswarm under test.
func Binary(t testing.TB) string {
	t.Helper()
	abs, err := filepath.Abs(cmp.Or(os.Getenv(envBinary), defaultBinary))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(abs); err != nil {
		t.Fatalf("no binary to test: %v", err)
	}
	return abs
}

var (
	buildLaptop  = sync.OnceValue(func() error { return build(".", "laptop") })
	buildWindows = sync.OnceValue(func() error { return build(".", "windows") })
)

// LaptopBinary returns the path of the meshswarm under test without a node, as macOS and Windows have it.
func LaptopBinary(t testing.TB) string {
	t.Helper()
	return otherBinary(t, buildLaptop, "laptop", "-laptop")
}

// WindowsBinary returns the path of the meshswarm under test for Windows.
func WindowsBinary(t testing.TB) string {
	t.Helper()
	return otherBinary(t, buildWindows, "windows", ".exe")
}

// otherBinary builds a target of make, and returns the path of the binary under test with a suffix.
func otherBinary(t testing.TB, build func() error, target, suffix string) string {
	t.Helper()
	if err := build(); err != nil {
		t.Fatal(err)
	}
	path := Binary(t) + suffix
	if _, err := os.Stat(path); err != nil {
		skiptest.Lacks(t, "no result of `make %s` beside %s: %v", target, envBinary, err)
	}
	return path
}

// sharedEngineDir returns the directory in which scripts/engine.sh keeps its node and a copy of the binary.
func sharedEngineDir() string { return fmt.Sprint("/tmp/meshswarm-engine-", os.Getuid()) }

// checkSharedEngine fails if the shared engine is not built from the current source. A lab cannot restart it, because
// other packages may be using it.
var checkSharedEngine = sync.OnceValue(func() error {
	if os.Getenv(envBinary) != "" {
		return nil
	}
	running, err := os.ReadFile(filepath.Join(sharedEngineDir(), "meshswarm"))
	if err != nil {
		return err
	}
	current, err := os.ReadFile(defaultBinary)
	if err != nil {
		return err
	}
	if !bytes.Equal(running, current) {
		return fmt.Errorf("the shared engine runs another build than %s", defaultBinary)
	}
	return nil
})
