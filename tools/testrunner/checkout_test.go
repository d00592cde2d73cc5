package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestRowsRunInAFreshCheckout runs scripts/test/rows.sh with a runner that edits the working tree, shows what it sees,
// and tries to begin a second run.
func TestRowsRunInAFreshCheckout(t *testing.T) {
	skiptest.Program(t, "git", "git")
	source, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}

	const script = `
		mkdir -p tree/scripts/test tools tmp
		cp "$SOURCE/../../scripts/test/rows.sh" tree/scripts/test
		printf '#!/bin/sh\ncp "$HOME/tools/runner" "$3"\n' >tools/go
		printf '%s\n' '#!/bin/sh' 'echo meanwhile >"$HOME/tree/file"' \
			'echo "sees $(cat file) $(ls | xargs), gets $5"' 'touch bin/test/result bin/images/download' \
			'"$HOME/tree/scripts/test/rows.sh" second' 'exit 3' >tools/runner
		chmod +x tools/*

		cd tree
		echo bin >.gitignore
		echo committed >file
		git init -q
		git add .
		git -c maintenance.auto=false -c user.name=test -c user.email=test@example.org commit -qm first
		echo edited >file
		touch untracked

		scripts/test/rows.sh labs || echo "ends with $?"
		ls "bin/test/$(git rev-parse --short=9 HEAD)" bin/images
		echo "leaves [$(ls ../tmp | grep -v lock)]"`
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{
		"HOME=" + cmd.Dir, "TMPDIR=" + cmd.Dir + "/tmp", "PATH=" + cmd.Dir + "/tools:" + os.Getenv("PATH"),
		"SOURCE=" + source,
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	for _, want := range []string{
		"uncommitted changes are left out", "sees committed bin file scripts, gets labs", "ends with 3", "result",
		"download", "another run is using this machine", "leaves []",
	} {
		if !strings.Contains(string(out), want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
}
