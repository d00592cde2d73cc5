package local

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLogFile: a log has a maximum size. What is written to the stream itself, as a crash does, is in the new file,
// too.
func TestLogFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, []byte("an earlier start\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	stream, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	log := newLogFile(100, stream)
	for i := range 100 {
		if _, err := fmt.Fprintf(log, "line %d\n", i); err != nil {
			t.Fatal(err)
		}
	}
	fmt.Fprintln(stream, "panic")
	now, err := os.ReadFile(path)
	if err != nil || len(now) > 110 || !strings.HasSuffix(string(now), "line 99\npanic\n") {
		t.Errorf("%v: %q", err, now)
	}
	before, err := os.ReadFile(path + ".1")
	if err != nil || len(before) > 100 || !strings.HasPrefix(string(now), "line ") {
		t.Errorf("%v: %q", err, before)
	}
	if files, _ := filepath.Glob(path + "*"); len(files) != 2 {
		t.Error(files)
	}
}
