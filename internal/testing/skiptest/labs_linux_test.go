package skiptest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestLab runs itself below a stand-in for the go command, which likewise keeps the test's output from the user.
func TestLab(t *testing.T) {
	if os.Getenv("AS_LAB") != "" {
		Lab(t)
		t.Fatal("the lab ran")
	}
	goCommand := filepath.Join(t.TempDir(), "go")
	if err := os.Symlink(Program(t, "bash", "bash"), goCommand); err != nil {
		t.Fatal(err)
	}
	const hint = "labs skipped; to run them: go test ./internal/testing/skiptest -run . -timeout 0 -v\n"
	for _, c := range []struct{ name, flag, strict, output, visible string }{
		{name: "not selected", output: "PASS", visible: hint},
		{name: "verbose", flag: "-test.v", output: hint},
		{name: "selected", flag: "-test.run=.", output: "the lab ran"},
		{name: "with benchmarks", flag: "-test.bench=.", output: "the lab ran"},
		{name: "strict", strict: "1", output: "forbids skipping", visible: hint},
	} {
		t.Run(c.name, func(t *testing.T) {
			var visible strings.Builder
			cmd := exec.Command(goCommand, "-c", `"$0" $1 2>&1; true`, os.Args[0], c.flag)
			cmd.Env = append(os.Environ(), "AS_LAB=1", "LC_ALL=C", "MESHSWARM_TEST_STRICT="+c.strict)
			cmd.Stderr = &visible
			output, err := cmd.Output()
			if err != nil || !strings.Contains(string(output), c.output) {
				t.Errorf("%v, want %q in:\n%s", err, c.output, output)
			}
			if visible.String() != c.visible {
				t.Errorf("the user sees %q, want %q", visible.String(), c.visible)
			}
		})
	}
}
