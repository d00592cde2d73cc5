package api

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

// reply is what a node answers to a request.
type reply struct {
	status         int
	message, level string
}

var (
	unknownRoute = reply{status: http.StatusNotFound, message: "page not found"}
	noLeader     = reply{status: http.StatusServiceUnavailable, message: "no leader"}
	noLevel      = reply{status: http.StatusNoContent}
)

func atLevel(level int) reply { return reply{status: http.StatusNoContent, level: strconv.Itoa(level)} }

// replying returns a client whose node has these replies, by path. Any other request fails the test.
func replying(t *testing.T, replies map[string]reply) Client {
	node, err := client.NewClientWithOpts()
	if err != nil {
		t.Fatal(err)
	}

	return Client{Node: node, Send: func(r *http.Request) (*http.Response, error) {
		answer := replies[r.URL.Path]
		if answer.status == 0 {
			t.Fatalf("needless request for %s", r.URL.Path)
		}
		return &http.Response{
			StatusCode: answer.status,
			Header:     http.Header{LevelHeader: {answer.level}},
			Body:       io.NopCloser(strings.NewReader(fmt.Sprintf(`{"message":%q}`, answer.message))),
		}, nil
	}}
}

func TestLevel(t *testing.T) {
	for name, c := range map[string]struct {
		index reply
		want  int // 0 for an error
		isOld bool
	}{
		"the oldest level": {index: atLevel(state.Oldest), want: state.Oldest},
		"a newer swarm":    {index: atLevel(state.Level + 1), want: state.Level + 1},
		"no number":        {index: reply{status: http.StatusNoContent, level: "seven"}},
		"no leader":        {index: noLeader},
		"an old node":      {index: atLevel(state.Oldest - 1), isOld: true},
		"no header":        {index: noLevel, isOld: true},
		"a plain engine":   {index: unknownRoute},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := replying(t, map[string]reply{RouteIndex.Path: c.index}).Level(t.Context())
			if got != c.want || (err != nil) != (c.want == 0) {
				t.Errorf("Level() = %d, %v; want %d", got, err, c.want)
			}
			if errors.Is(err, ErrOldSwarm) != c.isOld {
				t.Errorf("Level() fails with %v; want ErrOldSwarm: %t", err, c.isOld)
			}
		})
	}
}

func TestUnknownRouteOfOldSwarm(t *testing.T) {
	for name, c := range map[string]struct {
		stats, index reply
		isOld        bool
		wantStatus   int
	}{
		"success":             {stats: reply{status: http.StatusOK}},
		"a missing object":    {stats: reply{status: http.StatusNotFound, message: "no such node"}, wantStatus: 404},
		"an old leader":       {stats: unknownRoute, index: noLevel, isOld: true},
		"an old node":         {stats: unknownRoute, index: atLevel(state.Oldest - 1), isOld: true},
		"a plain engine":      {stats: unknownRoute, index: unknownRoute, wantStatus: 404},
		"a supported swarm":   {stats: unknownRoute, index: atLevel(state.Oldest), wantStatus: 404},
		"no leader to answer": {stats: unknownRoute, index: noLeader, wantStatus: 404},
	} {
		t.Run(name, func(t *testing.T) {
			replies := map[string]reply{RouteStats.Path: c.stats, RouteIndex.Path: c.index}
			_, err := replying(t, replies).Stats(t.Context())
			if errors.Is(err, ErrOldSwarm) != c.isOld || StatusOf(err) != c.wantStatus {
				t.Errorf("Stats() fails with %v; want ErrOldSwarm: %t, and status %d", err, c.isOld, c.wantStatus)
			}
		})
	}
}
