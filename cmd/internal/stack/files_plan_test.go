package stack

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
)

func TestFileLines(t *testing.T) {
	changes := []project.FileChanges{
		{
			Added:     []string{"./a", "./b", "./c", "./d", "./e", "./f", "./g"},
			Replaced:  []string{"./index.html"},
			Held:      []string{"./uploads/mine"},
			Conflicts: []string{"./settings"},
			Leftovers: []string{"./old"}},
		{Removed: []string{"./conf/old\nrule"}},
		{Path: "./certs", Unknown: true},
	}
	want := []string{
		"add     files    ./a, ./b, ./c, ./d and 3 more",
		"update  files    ./certs, ./index.html",
		"remove  files    " + output.OneLine("./conf/old\nrule"),
		"keep    files    ./settings, ./uploads/mine: tasks write to the same ignored directory or pattern",
		"keep    files    ./old: this checkout lacks them, and git does not track them",
	}
	const asSteps = true
	if diff := cmp.Diff(want, fileLines(changes, asSteps)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if lines := fileLines([]project.FileChanges{{Path: "./unchanged"}}, !asSteps); len(lines) > 0 {
		t.Errorf("an unchanged path has the lines %q", lines)
	}
}
