package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"

	"github.com/meshswarm/meshswarm/state"
)

// connectionEvents subscribes to the events connect and disconnect of the swarm's networks. The engine does not know
// these networks, so the events follow from the starts and ends of containers. form and f are those of the client's
// request, and past are the node's recent events. The caller must call follow, which returns when ctx or the engine
// ends the stream.
func (s *containerServer) connectionEvents(
	ctx context.Context, version string, form url.Values, f filters.Args, past []events.Message,
) (follow func(send func(events.Message)), _ error) {
	wantsAction := f.ExactMatch("event", string(events.ActionConnect)) ||
		f.ExactMatch("event", string(events.ActionDisconnect))
	if !f.ExactMatch("type", string(events.NetworkEventType)) || !wantsAction {
		return func(func(events.Message)) {}, nil
	}

	// Podman's filter knows the event die as died.
	query := maps.Clone(form)
	query.Set("filters", `{"type":{"container":true},"event":{"start":true,"die":true,"died":true}}`)
	resp, err := s.engine.do(ctx, http.MethodGet, "/v"+version+"/events", query, nil)
	if err != nil {
		return nil, err
	}

	return func(send func(events.Message)) {
		defer resp.Body.Close()
		for in := json.NewDecoder(resp.Body); ; {
			var e events.Message
			if in.Decode(&e) != nil {
				return
			}
			for _, connection := range s.containerView().connectionEvents(e, past) {
				send(connection)
			}
		}
	}, nil
}

// connectionEvents returns the events of the swarm's networks that the start or the end of a container stands for.
func (v *containerView) connectionEvents(e events.Message, past []events.Message) (all []events.Message) {
	action := map[events.Action]events.Action{
		events.ActionStart: events.ActionConnect, events.ActionDie: events.ActionDisconnect,
	}[e.Action]
	labels := e.Actor.Attributes
	if action == "" || labels[state.LabelSandbox] != "" {
		return nil
	}
	c := v.container(e.Actor.ID, labels, false)
	if c == nil {
		return nil
	}

	id := e.Actor.ID
	if c.attached != nil {
		id = cmp.Or(c.attached.FirstID, id)
		for _, n := range c.attached.Attached.Local { // the engine has events for them
			delete(c.networks, n.Name)
		}
	}

	// The event may be an old one, so undo what `network connect` and `network disconnect` have changed since.
	for _, later := range slices.Backward(past) {
		about := later.Actor.Attributes
		if later.TimeNano < e.TimeNano || about["container"] != id {
			continue
		}
		if later.Action == events.ActionConnect {
			delete(c.networks, about["name"])
		} else {
			c.networks[about["name"]] = &network.EndpointSettings{NetworkID: later.Actor.ID}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(c.networks)) {
		n := state.AttachedNetwork{ID: c.networks[name].NetworkID, Name: name}
		all = append(all, connectionEvent(action, n, id, time.Unix(0, e.TimeNano)))
	}
	return all
}

// publishChange sends the event for a running container that has joined a network of the swarm, or has left it.
func (s *containerServer) publishChange(container string, n state.AttachedNetwork, left bool) {
	action := events.ActionConnect
	if left {
		action = events.ActionDisconnect
	}
	s.publish(connectionEvent(action, n, container, time.Now()))
}

// connectionEvent returns the event connect or disconnect of a container in a network of the swarm.
func connectionEvent(action events.Action, n state.AttachedNetwork, container string, at time.Time) events.Message {
	return events.Message{
		Type: events.NetworkEventType, Action: action, Scope: "local", Time: at.Unix(), TimeNano: at.UnixNano(),
		Actor: events.Actor{
			ID:         n.ID,
			Attributes: map[string]string{"container": container, "name": n.Name, "type": "overlay"},
		},
	}
}

// ofSandbox reports whether an event of the engine is about a sandbox.
func (s *containerServer) ofSandbox(ctx context.Context, event []byte) bool {
	var e events.Message
	if json.Unmarshal(event, &e) != nil {
		return false
	}
	about := e.Actor.Attributes
	if e.Type != events.NetworkEventType || about["name"] != network.NetworkNone {
		return about[state.LabelSandbox] != ""
	}

	// Such an event has no labels, and the sandbox may have been removed since.
	var c struct {
		Config struct{ Labels map[string]string }
	}
	return s.engine.container(ctx, "", about["container"], &c) != nil || c.Config.Labels[state.LabelSandbox] != ""
}
