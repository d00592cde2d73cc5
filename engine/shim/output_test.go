package shim

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// entries returns the lines of a log file as "stream text".
func entries(t *testing.T, path string) (out []string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s := bufio.NewScanner(bytes.NewReader(data))
	s.Buffer(nil, 1<<20)
	for s.Scan() {
		var e Entry
		if err := json.Unmarshal(s.Bytes(), &e); err != nil || e.Time.IsZero() {
			t.Errorf("%s: %v", s.Text(), err)
		}
		out = append(out, e.Stream+" "+e.Log)
	}
	return out
}

func TestLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), LogFile)
	o, err := openOutput(path, Spec{})
	if err != nil {
		t.Fatal(err)
	}
	o.write("stdout", []byte("one\ntw"))
	o.write("stderr", []byte("reason\n"))
	o.write("stdout", []byte("o\n"+strings.Repeat("x", maxLine+1)))
	if got := o.lastErrors(); got != "reason" {
		t.Errorf("last line of standard error: %q", got)
	}
	o.close()
	want := []string{
		"stdout one\n", "stderr reason\n", "stdout two\n", "stdout " + strings.Repeat("x", maxLine), "stdout x",
	}
	if got := entries(t, path); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("log: %.200q", got)
	}
}

func TestRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), LogFile)
	o, err := openOutput(path, Spec{LogSize: 200, LogFiles: 3})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		o.write("stdout", fmt.Appendf(nil, "line %d\n", i))
	}
	o.close()
	var all []string
	for _, name := range []string{path + ".2", path + ".1", path} {
		if info, err := os.Stat(name); err != nil || info.Size() > 200 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
		all = append(all, entries(t, name)...)
	}
	if _, err := os.Stat(path + ".3"); err == nil {
		t.Error("there are more files than three")
	}
	for i, got := range all {
		if want := fmt.Sprintf("stdout line %d\n", 20-len(all)+i); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

type closer struct {
	bytes.Buffer
	closed bool
}

func (c *closer) Close() error {
	c.closed = true
	return nil
}

type broken struct{ closer }

func (*broken) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// A client that cannot take output is disconnected, and the others go on.
func TestAttached(t *testing.T) {
	o, err := openOutput(filepath.Join(t.TempDir(), LogFile), Spec{})
	if err != nil {
		t.Fatal(err)
	}
	good, bad := &closer{}, &broken{}
	o.write("stdout", []byte("before\n"))
	o.attach(&client{stdout: good})
	o.attach(&client{stdout: bad})
	o.write("stdout", []byte("one\n"))
	o.write("stderr", []byte("not wanted\n"))
	o.write("stdout", []byte("two"))
	if !bad.closed || good.closed || good.String() != "one\ntwo" {
		t.Errorf("%t, %t, %q", bad.closed, good.closed, good.String())
	}
	o.close()
	if !good.closed {
		t.Error("the client is still connected after the end")
	}
}

// Programs that collect the files find a line's attributes where Docker has them.
func TestOutputAttrs(t *testing.T) {
	path := filepath.Join(t.TempDir(), LogFile)
	o, err := openOutput(path, Spec{LogAttrs: map[string]string{"tag": "web"}})
	if err != nil {
		t.Fatal(err)
	}
	o.write("stdout", []byte("line\n"))
	o.close()

	data, err := os.ReadFile(path)
	if want := `,"attrs":{"tag":"web"}}`; err != nil || !strings.Contains(string(data), want) {
		t.Errorf("the log is %s, %v; want %s in it", data, err, want)
	}
}
