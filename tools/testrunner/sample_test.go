package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

// sample is a module whose tests end in every way.
var sample = map[string]string{
	"go.mod": "module sample\n",
	"good/good_test.go": `package good
import ("os"; "testing")
func TestPasses(t *testing.T) {}
func TestNeeds(t *testing.T) { if os.Getenv("HAVE") == "" { t.Log("looking"); t.Skip("no such thing: here") } }`,
	"bad/bad_test.go": `package bad
import "testing"
func TestParent(t *testing.T) { t.Run("child", func(t *testing.T) { t.Error("the wrong value") }) }`,
	"noisy/noisy_test.go": `package noisy
import ("strings"; "testing")
func TestNoisy(t *testing.T) {
	long := strings.Repeat("a line\n", 210)
	t.Log(long); t.Error("the buried error"); t.Log("log of node1:\n" + long); t.Log("the end\n" + long)
}`,
	"cut/cut_test.go": `package cut
import ("os"; "testing")
func TestCutOff(t *testing.T) { os.Exit(3) }`,
	"many/many_test.go": `package many
import ("fmt"; "testing")
func TestMany(t *testing.T) {
	for i := 0; i < 30; i++ {
		t.Run("fails", func(t *testing.T) { t.Error("one\ntwo") })
		t.Run("skips", func(t *testing.T) { t.Skip("why") })
		t.Run("warns", func(t *testing.T) { fmt.Fprintln(t.Output(), "lab warning: an election") })
	}
}`,
	"broken/broken_test.go": "package broken\nvar _ = missing\n",
}

// sampleRuns has the command line of each file in testdata.
var sampleRuns = map[string]string{
	"lacking":    "go test -json ./good",
	"having":     "HAVE=it go test -json ./good",
	"failures":   "go test -json ./bad ./cut ./broken",
	"noisy":      "go test -json ./noisy",
	"many":       "go test -json ./many",
	"no-test":    "go test -json ./good -run=Renamed",
	"no-fuzzing": "go test -json ./good -run='^$' -fuzz=Renamed",
}

// recorded returns the output of a stage that has tested packages of the sample. Compiling them would take longer than
// any other unit test, so it is recorded. UPDATE=1 records it again, for a new version of Go.
func recorded(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join("testdata", name+".txt")
	if updatetest.Requested(t).Results {
		if err := os.WriteFile(path, runSample(t, sampleRuns[name]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func runSample(t *testing.T, command string) []byte {
	t.Helper()
	dir := t.TempDir()
	for name, text := range sample {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755),
			os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("sh", "-c", command+" -vet=off -count=1")
	cmd.Dir = dir
	out, _ := cmd.CombinedOutput() // some of the tests fail
	return fmt.Appendf(out, "\nstage-exit %d\n", cmd.ProcessState.ExitCode())
}

// recordAll records the outputs as stage0, stage1, …, and returns the directory with their results.
func recordAll(t *testing.T, progress io.Writer, outputs ...string) string {
	t.Helper()
	dir := t.TempDir()
	for i, text := range outputs {
		if err := record(dir, fmt.Sprint("stage", i), strings.NewReader(text), progress); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
