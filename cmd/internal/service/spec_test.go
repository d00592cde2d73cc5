package service

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestEnvironment(t *testing.T) {
	o := newServiceOptions()
	for _, v := range []string{"A=1", "B=2", "A=3", "AB=4"} {
		if err := o.env.Set(v); err != nil {
			t.Fatal(err)
		}
	}
	got, err := o.environment()
	if diff := cmp.Diff([]string{"B=2", "A=3", "AB=4"}, got); diff != "" || err != nil {
		t.Error(diff, err)
	}
}

func TestReadEnvFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "env")
	for content, want := range map[string]string{
		"\ufeffA=1\r\n":                       "[A=1] <nil>",
		"\xff\xfeA\x00=\x001\x00\r\x00\n\x00": "[A=1] <nil>",
		"A\x00=\x001\x00":                     "UTF-16 without a byte order mark",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintln(readEnvFile(path)); !strings.Contains(got, want) {
			t.Errorf("readEnvFile of %q = %s, want %s", content, got, want)
		}
	}
}
