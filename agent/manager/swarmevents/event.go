package swarmevents

import (
	"cmp"
	"strconv"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// swarmEvent returns Docker's event for a change; false for an internal change, for which Docker has no event.
func swarmEvent(c state.Change) (events.Message, bool) {
	e := events.Message{Action: events.ActionUpdate}
	object, changes := c.New, map[string]string{}
	switch {
	case c.Old == nil:
		e.Action = events.ActionCreate
	case c.New == nil:
		e.Action, object = events.ActionRemove, c.Old
	}
	note := func(what, before, after string) {
		if before == after {
			return
		}
		if before != "" {
			changes[what+".old"] = before
		}
		changes[what+".new"] = after
	}
	name := ""
	switch o := object.(type) {
	case *state.Service:
		e.Type, e.Actor.ID, name = events.ServiceEventType, o.ID, o.Spec.Name
		if old, ok := c.Old.(*state.Service); ok && c.New != nil {
			note("image", imageOf(&old.Spec), imageOf(&o.Spec))
			note("replicas", replicasOf(&old.Spec), replicasOf(&o.Spec))
			if now := updateState(o); now != "" {
				note("updatestate", updateState(old), now)
			}
		}
	case *state.Node:
		e.Type, e.Actor.ID, name = events.NodeEventType, o.ID, o.Spec.Name
		name = cmp.Or(name, o.Description.Hostname)
		if old, ok := c.Old.(*state.Node); ok && c.New != nil {
			note("availability", string(old.Spec.Availability), string(o.Spec.Availability))
			note("role", string(old.Role), string(o.Role))
			note("state", string(old.Status.State), string(o.Status.State))
		}
	case *state.Network:
		e.Type, e.Actor.ID, name = events.NetworkEventType, o.ID, o.Spec.Name
	case *state.Secret:
		e.Type, e.Actor.ID, name = events.SecretEventType, o.ID, o.Spec.Name
	case *state.Config:
		e.Type, e.Actor.ID, name = events.ConfigEventType, o.ID, o.Spec.Name
	default:
		return e, false
	}
	if e.Action == events.ActionUpdate && len(changes) == 0 &&
		c.Old.Head().Version.Index == c.New.Head().Version.Index {
		return e, false
	}
	changes["name"] = name
	e.Actor.Attributes = changes
	return e, true
}

func imageOf(s *swarm.ServiceSpec) string {
	if s.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return s.TaskTemplate.ContainerSpec.Image
}

func replicasOf(s *swarm.ServiceSpec) string {
	if s.Mode.Replicated == nil || s.Mode.Replicated.Replicas == nil {
		return ""
	}
	return strconv.FormatUint(*s.Mode.Replicated.Replicas, 10)
}

func updateState(s *state.Service) string {
	if s.UpdateStatus == nil {
		return ""
	}
	return string(s.UpdateStatus.State)
}

// Match reports whether an event of the swarm matches the filters of Docker's client.
func Match(f filters.Args, e events.Message) bool {
	if !f.ExactMatch("type", string(e.Type)) || !f.ExactMatch("event", string(e.Action)) {
		return false
	}
	if !f.ExactMatch("scope", e.Scope) || !f.MatchKVList("label", e.Actor.Attributes) {
		return false
	}
	for _, kind := range []events.Type{
		events.ContainerEventType, events.ImageEventType, events.VolumeEventType, events.DaemonEventType,
		events.PluginEventType, events.ServiceEventType, events.NodeEventType, events.NetworkEventType,
		events.SecretEventType, events.ConfigEventType,
	} {
		key := string(kind)
		matches := kind == e.Type &&
			(f.FuzzyMatch(key, e.Actor.ID) || f.FuzzyMatch(key, e.Actor.Attributes["name"]))
		if f.Contains(key) && !matches {
			return false
		}
	}
	return true
}
