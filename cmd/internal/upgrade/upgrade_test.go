package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestDamagedRelease(t *testing.T) {
	dir := t.TempDir()
	const file = releaseProgram + "x"
	for name, text := range map[string]string{releaseSums: "00  " + file + "\n", file: "cut"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := ReadBinaries("--to", dir); err == nil || !strings.Contains(err.Error(),
		"does not match the checksum") {
		t.Error(err)
	}
}

func TestDryRunTriesTheProgram(t *testing.T) {
	for mode, want := range map[os.FileMode]string{0o700: "does not run here", 0o600: "is not executable here"} {
		path := filepath.Join(t.TempDir(), "broken")
		if err := os.WriteFile(path, []byte("#!/bin/sh\nexit 2\n"), mode); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		u := upgrade{Program: &command.Program{Out: &out}}
		err := u.printNewVersion(t.Context(), []*upgradeStep{{sum: "new"}}, Binary{path, "new"})
		fmt.Fprint(&out, err)
		if !strings.Contains(out.String(), want) || (err != nil) != (mode == 0o700) {
			t.Errorf("%v: %s", mode, &out)
		}
	}
}
