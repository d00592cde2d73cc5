package logview

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// managers answer from one log of two nodes. Before each request, its tasks write batch more lines, two at each time.
type managers struct {
	// fates says what happens to each request in turn, and to all later ones: "done", "killed", "killed early",
	// "stops", "frozen", "away", "denied", or "too old".
	fates []string
	batch int

	log        []logs.Line
	sent       int
	passedOver int
}

var sources = []*logs.Source{{Task: "a", NodeID: "n1"}, {Task: "b", NodeID: "n2"}, {Task: "b", NodeID: "n2"}}

func (m *managers) write() {
	for range m.batch {
		n := len(m.log)
		m.log = append(m.log, logs.Line{Time: time.Now(), Stream: logs.Stdout, Text: fmt.Append(nil, n),
			Source: sources[n%len(sources)]})
		if n%2 == 1 {
			<-time.After(100 * time.Millisecond)
		}
	}
}

func (m *managers) Logs(ctx context.Context, stack string, values url.Values) (io.ReadCloser, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	fate := m.fates[0]
	if len(m.fates) > 1 {
		m.fates = m.fates[1:]
	}
	switch fate {
	case "away":
		return nil, errors.New("nothing listens")
	case "denied":
		return nil, &api.Error{Code: http.StatusForbidden, Message: "the user was removed"}
	}
	m.write()
	q, err := logs.ParseQuery(stack, values)
	if err != nil {
		return nil, err
	}
	lines := slices.DeleteFunc(slices.Clone(m.log), func(l logs.Line) bool {
		return l.Time.Before(q.OnNode(l.Source.NodeID).Since)
	})
	m.sent = len(lines)
	var stream strings.Builder
	w := logs.NewWriter(&stream, nil)
	if fate != "too old" {
		_ = w.WriteHeartbeat()
	}
	_ = w.WriteExisting(logs.Last(logs.Slice(lines...), q.Tail))
	if fate == "done" {
		_ = w.WriteDone()
	}
	text := stream.String()
	if fate == "killed early" {
		text = text[:len(text)-len("1\n. end\n")]
	}
	return io.NopCloser(io.MultiReader(strings.NewReader(text), ending{ctx.Done(), fate})), nil
}

// ending is what follows the last record of an answer.
type ending struct {
	aborted <-chan struct{}
	fate    string
}

func (e ending) Read([]byte) (int, error) {
	if e.fate == "frozen" {
		<-e.aborted
	}
	if e.fate == "frozen" || strings.HasPrefix(e.fate, "killed") {
		return 0, errors.New("connection reset")
	}
	return 0, io.EOF
}

// print returns the printed lines, the warnings, and the error.
func (m *managers) print(ctx context.Context, p Printer, q logs.Query) (lines, warnings string, err error) {
	var out, warned strings.Builder
	p.Out, p.Err = &out, &warned
	p.PassOver = func() { m.passedOver++ }
	p.Format = func(to []byte, l logs.Line) []byte { return append(append(to, l.Text...), ' ') }
	err = p.Print(ctx, m, q)
	return out.String(), warned.String(), err
}

func numbers(from, to int) string {
	var text strings.Builder
	for n := from; n < to; n++ {
		fmt.Fprint(&text, n, " ")
	}
	return text.String()
}

func TestFollowSurvivesItsManager(t *testing.T) {
	for name, tt := range map[string]struct {
		fates             string
		tail              *int
		from, to, passing int
		failure           string
	}{
		"killed":            {fates: "killed,away,away,done", to: 10, passing: 2},
		"killed in a line":  {fates: "killed early,killed early,done", to: 15},
		"stopped":           {fates: "stops,done", to: 10},
		"frozen":            {fates: "frozen,done", to: 10, passing: 1},
		"a tail":            {fates: "killed,killed,done", tail: new(3), from: 2, to: 15},
		"a tail breaks off": {fates: "killed early,done", tail: new(3), from: 2, to: 10},
		"an old swarm":      {fates: "too old", failure: api.ErrOldSwarm.Error()},
		"the user is gone":  {fates: "stops,denied", to: 5, failure: "the user was removed"},
		"none comes back":   {fates: "killed,away", to: 5, passing: -1, failure: "for 10 minutes: nothing listens"},
		"none was there":    {fates: "away,done", failure: "nothing listens"},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			m := &managers{fates: strings.Split(tt.fates, ","), batch: 5}
			got, _, err := m.print(t.Context(), Printer{}, logs.Query{Follow: true, Tail: tt.tail})
			if got != numbers(tt.from, tt.to) || (tt.passing >= 0 && m.passedOver != tt.passing) {
				t.Errorf("%s: got %q, and %d managers were passed over", name, got, m.passedOver)
			}
			if (err != nil) != (tt.failure != "") || !strings.Contains(fmt.Sprint(err), tt.failure) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// TestCursorFile: a collector that wants only new lines is stopped and started, and finally finds no service.
func TestCursorFile(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const batch = 30000
		m := &managers{fates: []string{"done"}, batch: batch}
		p := Printer{CursorFile: filepath.Join(t.TempDir(), "cursor")}
		q := logs.Query{Follow: true, Tail: new(0)}
		for run, want := range []string{"", numbers(batch, 2*batch), numbers(2*batch, 3*batch)} {
			if got, _, err := m.print(t.Context(), p, q); got != want || err != nil {
				t.Errorf("run %d: %d bytes instead of %d, %v", run, len(got), len(want), err)
			}
		}
		if m.sent > batch+batch/2 {
			t.Errorf("%d lines were sent for %d new ones", m.sent, batch)
		}

		m.fates, m.batch, p.Endless = []string{"done", "done", "denied"}, 2, true
		if got, _, _ := m.print(t.Context(), p, q); got != numbers(3*batch, 3*batch+4) {
			t.Errorf("after the services have ended: %q", got)
		}

		q.Stack = "shop"
		if _, _, err := m.print(t.Context(), p, q); !strings.Contains(fmt.Sprint(err), "of another search") {
			t.Errorf("another search: %v", err)
		}
		for _, content := range []string{"precious", "{}", `{"Nodes":{"n":null}}`} {
			if err := os.WriteFile(p.CursorFile, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, _, err := m.print(t.Context(), p, q); !strings.Contains(fmt.Sprint(err), "is not a cursor file") {
				t.Errorf("%s: %v", content, err)
			}
		}
	})
}
