package logs

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/pkg/stdcopy"
)

// eachRecord calls f with each record of a log, and with its newline if it had one.
func eachRecord(log io.Reader, tty bool, f func(source string, at time.Time, line []byte) error) error {
	return Each(Records(log, tty), func(l Line) error {
		text := bytes.Clone(l.Text)
		if !l.Partial {
			text = append(text, '\n')
		}
		return f(map[Stream]string{Stdout: "stdout", Stderr: "stderr"}[l.Stream], l.Time, text)
	})
}

func TestRecords(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 0, 1, time.UTC)
	bad := make([]byte, frameHeader)
	binary.BigEndian.PutUint32(bad[4:], maxFrame+1)
	for _, tt := range []struct {
		name, in string
		tty      bool
		want     string
		fails    bool
	}{
		{name: "frames", in: string(engineLog("out:a", "err:b")), want: "stdout a\nstderr b\n"},
		{name: "empty"},
		{name: "tty", tty: true, in: at.Format(time.RFC3339Nano) + " a\r\nno time\n",
			want: "stdout a\r\nstdout no time\n"},
		{name: "long line of a tty", tty: true, in: strings.Repeat("x", MaxText+5),
			want: "stdout " + strings.Repeat("x", MaxText) + "stdout xxxxx"},
		{name: "cut header", in: "\x01\x00\x00", fails: true},
		{name: "cut body", in: "\x01\x00\x00\x00\x00\x00\x00\x09abc", fails: true},
		{name: "too large", in: string(bad), fails: true},
		{name: "unknown stream", in: "\x07\x00\x00\x00\x00\x00\x00\x01a", fails: true},
		{name: "error of the engine", in: "\x03\x00\x00\x00\x00\x00\x00\x04oops", fails: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var got strings.Builder
			err := eachRecord(strings.NewReader(tt.in), tt.tty, func(source string, _ time.Time, line []byte) error {
				got.WriteString(source + " " + string(line))
				return nil
			})
			if (err != nil) != tt.fails || got.String() != tt.want {
				t.Errorf("%.80q, %v", got.String(), err)
			}
		})
	}
}

// firstRecord cuts the first record from a log. ok is false if the log does not begin with a whole record of output.
func firstRecord(log []byte, tty bool) (source string, record, rest []byte, ok bool) {
	if tty {
		n := min(len(log), MaxText)
		if i := bytes.IndexByte(log[:n], '\n'); i >= 0 {
			n = i + 1
		}
		return "stdout", log[:n], log[n:], n > 0
	}
	if len(log) < frameHeader || log[0] > 2 {
		return "", nil, log, false
	}
	size, body := binary.BigEndian.Uint32(log[4:]), log[frameHeader:]
	if size > maxFrame || int(size) > len(body) {
		return "", nil, log, false
	}
	return []string{"stdout", "stdout", "stderr"}[log[0]], body[:size], body[size:], true
}

// FuzzRecords: each whole record arrives once and in order, with its stream, its time and all its text. The result is
// an error exactly if something else follows them.
func FuzzRecords(f *testing.F) {
	f.Add(engineLog("out:a", "err:b"), false)
	f.Add(append(engineLog("err:a b"), 1, 0, 0), false)
	f.Add(append(engineLog("out:a"), "\x03\x00\x00\x00\x00\x00\x00\x04oops"...), false)
	f.Add([]byte("\x01\x00\x00\x00\xff\xff\xff\xff"), false)
	f.Add([]byte("2026-01-02T03:04:05Z line\nno time\r\nno end"), true)
	f.Fuzz(func(t *testing.T, data []byte, tty bool) {
		rest := data
		err := eachRecord(bytes.NewReader(data), tty, func(source string, at time.Time, line []byte) error {
			wantSource, wantLine, after, ok := firstRecord(rest, tty)
			if !ok {
				t.Fatalf("%q arrives, and the log has no more records", line)
			}
			rest = after
			var wantAt time.Time
			if stamp, text, ok := bytes.Cut(wantLine, []byte(" ")); ok && len(stamp) <= len(time.RFC3339Nano) {
				if parsed, err := time.Parse(time.RFC3339Nano, string(stamp)); err == nil {
					wantAt, wantLine = parsed, text
				}
			}
			if source != wantSource || !at.Equal(wantAt) || !bytes.Equal(line, wantLine) {
				t.Errorf("got %s %v %q, want %s %v %q", source, at, line, wantSource, wantAt, wantLine)
			}
			return nil
		})
		if _, record, _, ok := firstRecord(rest, tty); ok {
			t.Errorf("%q does not arrive: %v", record, err)
		}
		if (err != nil) != (len(rest) > 0) {
			t.Errorf("%d bytes are left, and the error is %v", len(rest), err)
		}
	})
}

// engineLog is a log as an engine sends it: frames that begin with a time.
func engineLog(lines ...string) []byte {
	var b bytes.Buffer
	for i, l := range lines {
		stream, text, _ := strings.Cut(l, ":")
		kind := stdcopy.Stdout
		if stream == "err" {
			kind = stdcopy.Stderr
		}
		fmt.Fprintf(stdcopy.NewStdWriter(&b, kind), "2026-01-02T03:04:0%d.000000001Z %s\n", i, text)
	}
	return b.Bytes()
}
