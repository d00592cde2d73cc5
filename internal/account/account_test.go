//go:build unix

package account

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAsk(t *testing.T) {
	dir := t.TempDir()
	const directory = "#!/bin/sh\n[ \"$*\" = '-un 70001' ] && echo ada\n"
	if err := os.WriteFile(filepath.Join(dir, "id"), []byte(directory), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if got := ask(70001); got.Uid != "70001" || got.Username != "ada" {
		t.Errorf("an account of the directory: %+v", got)
	}
	if got := ask(70002); got.Uid != "70002" || got.Username != "70002" {
		t.Errorf("an account without a name: %+v", got)
	}
}
