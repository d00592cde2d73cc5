package api

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshswarm/meshswarm/raft/state"
)

// firstRecord cuts the first record from a log. ok is false if the log does not begin with a whole record of output.
func firstRecord(log []byte, tty bool) (source string, record, rest []byte, ok bool) {
	if tty {
		n := min(len(log), maxLine)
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

// FuzzReadLog: each whole record arrives once and in order, with its stream, its time and all its text. The result is
// an error exactly if something else follows them.
func FuzzReadLog(f *testing.F) {
	f.Add(engineLog("out:a", "err:b"), false)
	f.Add(append(engineLog("err:a b"), 1, 0, 0), false)
	f.Add(append(engineLog("out:a"), "\x03\x00\x00\x00\x00\x00\x00\x04oops"...), false)
	f.Add([]byte("\x01\x00\x00\x00\xff\xff\xff\xff"), false)
	f.Add([]byte("2026-01-02T03:04:05Z line\nno time\r\nno end"), true)
	f.Fuzz(func(t *testing.T, data []byte, tty bool) {
		rest := data
		err := readLog(bytes.NewReader(data), tty, func(source string, at time.Time, line []byte) error {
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

// FuzzCopyContainers: the copy is a list of the first containers that are no sandboxes, unchanged and in order. What is
// no whole list is refused.
func FuzzCopyContainers(f *testing.F) {
	for limit := range 4 {
		f.Add([]byte(`[{"Id":"a","Labels":{"meshswarm.sandbox":""}},{"Id":"b"}, {"Id":"c","Labels":{"x":""}}]`), limit)
	}
	for _, broken := range []string{`[{`, `[{"Id":"a"}`, `[1]`, `{}`, `null`} {
		f.Add([]byte(broken), 0)
	}
	f.Fuzz(func(t *testing.T, data []byte, limit int) {
		var out bytes.Buffer
		err := copyContainers(&out, bytes.NewReader(data), limit, showPlain)
		var all, want, got []json.RawMessage
		valid := json.NewDecoder(bytes.NewReader(data)).Decode(&all) == nil && all != nil
		for _, raw := range all {
			if limit > 0 && len(want) == limit {
				break
			}
			var c containerSummary
			valid = valid && json.Unmarshal(raw, &c) == nil
			if _, sandbox := c.Labels[state.LabelSandbox]; !sandbox {
				want = append(want, raw)
			}
		}
		if valid != (err == nil) {
			t.Fatalf("a list of containers: %t, and the error is %v", valid, err)
		}
		if !valid {
			return
		}
		if err := json.Unmarshal(out.Bytes(), &got); err != nil {
			t.Fatalf("%v in %s", err, &out)
		}
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}
