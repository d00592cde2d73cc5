package shimlog

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// logLines returns entries with the numbers from first to before end. Each tenth is of standard error.
func logLines(first, end int) (data []byte) {
	for i := first; i < end; i++ {
		l := shim.Entry{Log: fmt.Sprint(i), Stream: "stdout", Time: time.Unix(int64(i), 0)}
		if i%10 == 0 {
			l.Stream = "stderr"
		}
		line, _ := json.Marshal(l)
		data = append(append(data, line...), '\n')
	}
	return data
}

func writeLog(t *testing.T, dir string, n int, data []byte) {
	t.Helper()
	if err := os.WriteFile(shim.LogName(filepath.Join(dir, shim.LogFile), n), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestTail(t *testing.T) {
	dir := t.TempDir()
	writeLog(t, dir, 2, logLines(0, 5000))
	writeLog(t, dir, 1, slices.Concat(logLines(5000, 9000), make([]byte, 3*logChunk), []byte("\n")))
	writeLog(t, dir, 0, append(logLines(9000, 9010), `{"log":"half`...))
	for _, tt := range []struct {
		tail, first, n int
		stdout         bool
	}{
		{-1, 0, 9010, true}, {0, 0, 0, true}, {1, 9009, 1, true}, {10, 9000, 10, true}, {11, 8999, 11, true},
		{7000, 2010, 7000, true}, {99999, 0, 9010, true}, {3, 8980, 3, false},
	} {
		var got []string
		q := Query{stdout: tt.stdout, stderr: true, tail: tt.tail}
		err := Read(t.Context(), dir, q, nil, func(l shim.Entry) bool { got = append(got, l.Log); return true })
		if err != nil || len(got) != tt.n || (tt.n > 0 && got[0] != fmt.Sprint(tt.first)) {
			t.Errorf("%+v: %d lines from %s, %v", tt, len(got), got[:min(1, len(got))], err)
		}
	}
}

// TestTailOfHugeLog: the beginning of a log, here a hole of a terabyte, is not read for its last lines.
func TestTailOfHugeLog(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, shim.LogFile))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(logLines(0, 5), 1<<40); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	got := ""
	q := Query{stdout: true, tail: 2}
	err = Read(ctx, dir, q, nil, func(l shim.Entry) bool { got += l.Log; return true })
	if got != "34" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}

// A user may empty a log, and a shim may rotate it twice between two looks.
func TestLogChangesBetweenLooks(t *testing.T) {
	dir := t.TempDir()
	r := reader{path: filepath.Join(dir, shim.LogFile), buffer: make([]byte, logChunk)}
	defer func() { closeAll(r.files) }()
	expect := func(want string) {
		t.Helper()
		var got []string
		err := r.openNewer()
		if err == nil {
			_, err = r.read(func(l shim.Entry) bool { got = append(got, l.Log); return true })
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s, want %s: %v", got, want, err)
		}
	}
	expect("")
	writeLog(t, dir, 0, logLines(1, 3))
	expect("1 2")
	writeLog(t, dir, 0, logLines(3, 4)) // shorter
	expect("3")
	writeLog(t, dir, 0, logLines(4, 7)) // longer
	expect("4 5 6")
	writeLog(t, dir, 0, logLines(4, 8))
	if err := os.Rename(r.path, r.path+".2"); err != nil {
		t.Fatal(err)
	}
	writeLog(t, dir, 1, logLines(8, 9))
	writeLog(t, dir, 0, logLines(9, 10))
	expect("7 8 9")
	expect("")
}

func TestLogQuery(t *testing.T) {
	at := time.Unix(1000, 0)
	q, err := ParseQuery(&container.LogsOptions{ShowStdout: true, Tail: "5", Since: "999", Until: "1001.5"})
	if err != nil || q.tail != 5 {
		t.Fatalf("%+v, %v", q, err)
	}
	for _, c := range []struct {
		shim.Entry
		want bool
	}{
		{shim.Entry{Stream: "stdout", Time: at}, true},
		{shim.Entry{Stream: "stderr", Time: at}, false},
		{shim.Entry{Stream: "stdout", Time: at.Add(-2 * time.Second)}, false},
		{shim.Entry{Stream: "stdout", Time: at.Add(2 * time.Second)}, false},
	} {
		if got := q.wants(c.Entry); got != c.want {
			t.Errorf("%+v: %t", c.Entry, got)
		}
	}
	if _, err := ParseQuery(&container.LogsOptions{Since: "never"}); err == nil {
		t.Error("a time that is none is accepted")
	}
}
