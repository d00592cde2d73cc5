package apiserver

import (
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/events"

	"github.com/meshswarm/meshswarm/state"
)

func TestConnectSendsAnEvent(t *testing.T) {
	c := joiningNode(t, t.TempDir(), &fakeAttacher{})
	if err := c.NetworkConnect(t.Context(), "shop", "bridge", nil); err != nil {
		t.Fatal(err)
	}

	all, errs := c.Events(t.Context(), events.ListOptions{Since: "1", Until: "99999999999"})
	select {
	case e := <-all:
		about := e.Actor.Attributes
		if e.Action != events.ActionConnect || about["name"] != "shop" || about["container"] != "bridge" {
			t.Errorf("got %+v, want the container bridge to connect to shop", e)
		}
	case err := <-errs:
		t.Errorf("the events have ended without one: %v", err)
	}
}

// An old start or end stands for the networks that the container had at that time.
func TestEventsOfAContainerThatHasMoved(t *testing.T) {
	first := state.AttachedNetwork{ID: "1", Name: "first"}
	second := state.AttachedNetwork{ID: "2", Name: "second"}
	view := &containerView{
		connections: map[string]connection{
			"tool": {Attached: state.AttachedContainer{Networks: []state.AttachedNetwork{second}}},
		},
		left: func(string) bool { return false },
	}
	past := []events.Message{
		connectionEvent(events.ActionConnect, second, "tool", time.Unix(20, 0)),
		connectionEvent(events.ActionDisconnect, first, "tool", time.Unix(30, 0)),
		connectionEvent(events.ActionConnect, second, "another", time.Unix(50, 0)),
	}

	for at, want := range map[int64][]string{10: {"first"}, 25: {"first", "second"}, 40: {"second"}} {
		start := events.Message{
			Action: events.ActionStart, Actor: events.Actor{ID: "tool"}, TimeNano: time.Unix(at, 0).UnixNano(),
		}

		var got []string
		for _, e := range view.connectionEvents(start, past) {
			got = append(got, e.Actor.Attributes["name"])
		}
		if !slices.Equal(got, want) {
			t.Errorf("a start at second %d connects to %v, want %v", at, got, want)
		}
	}
}
