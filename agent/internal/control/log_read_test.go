package control

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
	"github.com/meshswarm/meshswarm/raft/state"
)

// scriptedLogs answers the requests for a log in turn, and then with the last answer again. An answer is lines, with a
// "!" at the end if the stream breaks there, or "away".
type scriptedLogs struct {
	Cluster
	answers []string
	asked   []container.LogsOptions
}

func (c *scriptedLogs) Logs(_ context.Context, _, _ string, o container.LogsOptions) (io.ReadCloser, bool, error) {
	answer := c.answers[min(len(c.asked), len(c.answers)-1)]
	c.asked = append(c.asked, o)
	if answer == "away" {
		return nil, false, errors.New("no session")
	}
	text, breaks := strings.CutSuffix(answer, "!")
	var lines []string
	for line := range strings.FieldsSeq(text) {
		lines = append(lines, "out:"+line)
	}
	var r io.Reader = bytes.NewReader(engineLog(lines...))
	if breaks {
		r = io.MultiReader(r, iotest.ErrReader(errors.New("reset")))
	}
	return io.NopCloser(r), false, nil
}

func TestFollowedLogGoesOnAfterABreak(t *testing.T) {
	for _, c := range []struct {
		name, tail  string
		answers     []string
		want, since string // since is that of the last request
	}{
		{"no break", "all", []string{"a b"}, "a b", ""},
		{"an upgrade", "all", []string{"a b!", "away", "away", "a b c"}, "a b c", "1767323041.000000001"},
		{"two breaks", "all", []string{"a!", "a b!", "a b c"}, "a b c", "1767323041.000000001"},
		{"only new lines", "0", []string{"!", "a"}, "a", "946684800.000000000"}, // the bubble's first moment
		{"the node stays away", "all", []string{"a!", "away"}, "a no log: task t on node n: no session",
			"1767323040.000000001"},
		{"it breaks again and again", "all", []string{"!"}, "no log: task t on node n: read log: reset", ""},
		{"never there", "all", []string{"away", "a"}, "no log: task t on node n: no session", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				node := &scriptedLogs{answers: c.answers}
				opts := container.LogsOptions{Follow: true, Tail: c.tail}
				s := &logStream{cluster: node, opts: opts, out: make(chan *backend.LogMessage, 10)}
				task := &state.Task{}
				task.ID = "t"
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				s.read(ctx, &taskLog{task: task, node: "n", opts: opts})
				close(s.out)
				var got []string
				for m := range s.out {
					got = append(got, strings.TrimSpace(string(m.Line)))
				}
				last := node.asked[len(node.asked)-1]
				if text := strings.Join(got, " "); text != c.want || last.Since != c.since {
					t.Errorf("%q since %q, want %q since %q", text, last.Since, c.want, c.since)
				}
			})
		})
	}
}

func TestReadLog(t *testing.T) {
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
		{name: "long line of a tty", tty: true, in: strings.Repeat("x", maxLine+5),
			want: "stdout " + strings.Repeat("x", maxLine) + "stdout xxxxx"},
		{name: "cut header", in: "\x01\x00\x00", fails: true},
		{name: "cut body", in: "\x01\x00\x00\x00\x00\x00\x00\x09abc", fails: true},
		{name: "too large", in: string(bad), fails: true},
		{name: "unknown stream", in: "\x07\x00\x00\x00\x00\x00\x00\x01a", fails: true},
		{name: "error of the engine", in: "\x03\x00\x00\x00\x00\x00\x00\x04oops", fails: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var got strings.Builder
			err := readLog(strings.NewReader(tt.in), tt.tty, func(source string, _ time.Time, line []byte) error {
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

func TestCutDetails(t *testing.T) {
	for line, want := range map[string]string{
		"env=a%20b,tag=x hello you": "[{env a b} {tag x}] hello you", " hello": "[] hello", "hello you": "[] hello you",
		"hello": "[] hello",
	} {
		details, text := cutDetails([]byte(line))
		if got := fmt.Sprint(append([]backend.LogAttr{}, details...), " ", string(text)); got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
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
