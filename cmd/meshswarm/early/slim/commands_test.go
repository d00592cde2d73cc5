package slim

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A package that imports a postponed one may use it only after inittask.Resume, and so not in its own initialization.
func TestImportersOfPostponedPackages(t *testing.T) {
	checked := []string{
		"github.com/compose-spec/compose-go/v2/schema", // cmd/compose resumes before it reads a file
		"github.com/cpuguy83/go-md2man/v2/md2man",      // only cli.App.ToMan uses it, which nothing calls
		module + "agent/volume/csi",                    // the main package resumes before the commands of a node
		module + "cmd/internal/doctor",
		module + "cmd/meshswarm",
		module + "engine",
	}

	list := exec.Command("go", "list", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, module+"cmd/meshswarm")
	list.Env = append(list.Environ(), "GOOS=linux")
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}

	var importers []string
	for line := range strings.Lines(string(out)) {
		paths := strings.Fields(line)
		if !isPostponed(paths[0]) && slices.ContainsFunc(paths[1:], isPostponed) {
			importers = append(importers, paths[0])
		}
	}

	slices.Sort(importers)
	if diff := cmp.Diff(checked, importers); diff != "" {
		t.Errorf("the checked importers (-) differ from the program's (+):\n%s", diff)
	}
}

func TestIsGVisor(t *testing.T) {
	for command, want := range map[string]bool{
		"/data/runsc/1-2/runsc --root DIR run": true,
		"runsc-sandbox boot":                   true,
		"runsc-gofer gofer":                    true,
		"runsc-plain-gofer {}":                 true,
		"gvisor-proc-umounter /proc":           true,
		"/opt/runsc/meshswarm ps":              false,
		"meshswarm up --oci-runtime runsc":     false,
		"":                                     false,
	} {
		if got := isGVisor(strings.Fields(command)); got != want {
			t.Errorf("isGVisor(%q) = %v, want %v", command, got, want)
		}
	}
}
