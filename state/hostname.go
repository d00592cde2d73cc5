package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// Some programs name their files after the host, as RabbitMQ does. So in a stack, the tasks that follow each other in a
// place with data all have one host name, unless their spec sets another.

// hostnameLen is the length of a default host name. Docker uses as much of a container's ID.
const hostnameLen = 12

// MaxKeptHostnames limits Cluster.KeptHostnames.
const MaxKeptHostnames = 512

// KeptHostname is the host name of a place whose tasks were removed, while its data may still exist. Only a name that
// differs from FirstHostname needs this record.
type KeptHostname struct {
	// Service is the name, so that the record holds for a service that is removed and created again.
	Service string `json:"Service"`
	// Slot and NodeID are the Place.
	Slot     int    `json:"Slot,omitempty"`
	NodeID   string `json:"NodeID,omitempty"`
	Hostname string `json:"Hostname"`
}

// KeptHostname returns the recorded host name of a service's place, or "".
func (c *Cluster) KeptHostname(service string, p Place) string {
	if c == nil {
		return ""
	}

	for _, k := range c.KeptHostnames {
		if k.Service == service && k.Slot == p.Slot && k.NodeID == p.NodeID {
			return k.Hostname
		}
	}
	return ""
}

// FirstHostname returns the host name of a place with data that has none to inherit. It depends on nothing else, so a
// service that is created again finds its files, even in another swarm.
func FirstHostname(service string, p Place) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%d\x00%s", service, p.Slot, p.NodeID))
	letter := 'a' + rune(sum[0]%6) // resolvers take a name of only digits for an address

	return string(letter) + hex.EncodeToString(sum[1:])[:hostnameLen-1]
}

// DefaultHostname returns the host name of a task in the swarm's networks, unless its spec sets one.
func (t *Task) DefaultHostname() string {
	return cmp.Or(t.Hostname, t.ID[:min(len(t.ID), hostnameLen)])
}

// HostnameIn is DefaultHostname for a task with any spec, which may be nil. In an engine's own network, a task that has
// inherited no name is named after its container.
func (t *Task) HostnameIn(spec *swarm.TaskSpec) string {
	c := t.Status.ContainerStatus
	namedByEngine := t.Hostname == "" && spec != nil && OwnNetworkOf(spec) != ""
	if namedByEngine && c != nil && len(c.ContainerID) >= hostnameLen {
		return c.ContainerID[:hostnameLen]
	}

	return t.DefaultHostname()
}

// HostnameGiver returns the task of a place whose host name the next one inherits, or nil. That is any task which has
// inherited the name itself, or else the one that has run last.
func HostnameGiver(tasks []*Task) (giver *Task) {
	for _, t := range tasks {
		if t.Hostname != "" {
			return t
		}
		if mayHaveWritten(t) && (giver == nil || ranLater(t, giver)) {
			giver = t
		}
	}
	return giver
}

// mayHaveWritten reports whether a task's program was started. A task that is only prepared has a container, too.
func mayHaveWritten(t *Task) bool {
	switch t.Status.State {
	case swarm.TaskStateStarting, swarm.TaskStateRunning, swarm.TaskStateComplete, swarm.TaskStateFailed:
		return true
	}
	return !t.RunningAt.IsZero()
}

// ranLater reports whether a has used its data after b. A task that has never come up counts less than one that has, as
// after an update that has failed.
func ranLater(a, b *Task) bool {
	if a.RunningAt.IsZero() != b.RunningAt.IsZero() {
		return b.RunningAt.IsZero()
	}
	if Terminal(a.Status.State) != Terminal(b.Status.State) {
		return Terminal(b.Status.State)
	}
	return a.Version.Index > b.Version.Index
}

// SlotHostname returns the host name under which a replica has written its data, unless its spec sets one.
func (v View) SlotHostname(s *Service, slot int) string {
	p := Place{Slot: slot}
	if kept := v.Cluster().KeptHostname(s.Spec.Name, p); kept != "" {
		return kept
	}

	tasks := slices.DeleteFunc(v.TasksByService(s.ID), func(t *Task) bool { return t.Place() != p })
	if giver := HostnameGiver(tasks); giver != nil {
		return giver.HostnameIn(&s.Spec.TaskTemplate)
	}

	return FirstHostname(s.Spec.Name, p)
}
