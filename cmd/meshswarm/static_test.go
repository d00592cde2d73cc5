//go:build cgo

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/local"
)

// TestStaticWithCgo builds a small program with static.go, as `go install` would. The rows installed-* try the real
// one.
//
//test:tags cgo
func TestStaticWithCgo(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "program")
	args := []string{"build", "-o", program}
	for _, file := range []string{"static.go", "testdata/static/main.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		to := filepath.Join(dir, filepath.Base(file))
		if err := os.WriteFile(to, text, 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, to)
	}
	// The linker's warnings count, too: each names a function that would load libraries.
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	if err := local.CheckStatic(program); err != nil {
		t.Error(err)
	}
	const want = "80 <nil>\ntrue <nil>\nroot 0\nroot 0\n<nil> user: unknown userid 1234567\nthreads\n"
	run := exec.Command(program)
	run.Env = []string{"LOCALDOMAIN=example"} // with it, Go prefers the C library's resolver
	if out, err := run.CombinedOutput(); err != nil || string(out) != want {
		t.Errorf("%v, got:\n%s\nwant:\n%s", err, out, want)
	}
}
