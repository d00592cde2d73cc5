package control

import (
	"bytes"
	"context"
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

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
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
