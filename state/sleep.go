package state

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"
)

// A sleeping stack is a stopped stack that starts when it is needed. Package sched/sleep decides when.

// LabelSleep is how long a service's stack has to be idle before it sleeps. A stack sleeps only if all its services
// have such a time.
const LabelSleep = "meshswarm.sleep"

// MinSleep is the shortest value of LabelSleep.
const MinSleep = time.Second

// Sleep says whether a service's clients wait, and why its stack last woke up.
type Sleep struct {
	// Phase is empty while the service is awake. Since is when the phase began.
	Phase SleepPhase `json:"Phase,omitempty"`
	Since time.Time  `json:"Since,omitzero"`
	// Woken is when the stack last woke up. Cause continues the words "woken by", and may end with " from " and
	// a client. Both are empty if the stack has not slept since it was last stopped.
	Woken time.Time `json:"Woken,omitzero"`
	Cause string    `json:"Cause,omitempty"`
	// Callers has the IDs of the stack's other services whose connections wait for this one, while it is waking.
	Callers []string `json:"Callers,omitempty"`
	// Memory is the most that one of the service's tasks used before the stack last fell asleep, in bytes; 0 if that is
	// not known.
	Memory int64 `json:"Memory,omitempty"`
	// Node is where the service's only task found room when the stack last woke up. The scheduler prefers it.
	Node string `json:"Node,omitempty"`
}

// SleepPhase is a phase in which the nodes make a service's new clients wait.
type SleepPhase string

// The values of SleepPhase, in order.
const (
	// SleepClosing: the stack still runs. It is stopped if no node has had a client before it learned of this phase.
	SleepClosing SleepPhase = "closing"
	SleepAsleep  SleepPhase = "asleep"
	// SleepWaking: the service does not serve yet. This phase also follows a stop that was no sleep.
	SleepWaking SleepPhase = "waking"
)

// Limit returns how long the phase lasts at most while the swarm has a leader, or 0 if it has no limit.
func (p SleepPhase) Limit() time.Duration {
	switch p {
	case SleepClosing:
		return 5 * time.Second
	case SleepWaking:
		return 2 * time.Minute
	}
	return 0
}

// SleepAfter returns how long the service has to be idle before its stack may sleep, or 0 if it never does. An admin's
// time for a deployer's stacks is an upper limit.
func (s *Service) SleepAfter() time.Duration {
	after := s.Confinement.Sleep
	if value := s.Spec.Labels[LabelSleep]; value != "" {
		own, _ := time.ParseDuration(value) // the spec was validated
		if after == 0 || own < after {
			after = own
		}
	}

	if after == 0 || s.PendingDelete || s.Spec.Labels[LabelTemporary] != "" || WhyNoSleep(&s.Spec) != "" {
		return 0
	}
	return after
}

// WhyNoSleep returns what keeps a service with this spec from sleeping, or "". The nodes would not see its clients, or
// have no place where they could wait. The result continues the words "it has".
func WhyNoSleep(spec *swarm.ServiceSpec) string {
	switch e := spec.EndpointSpec; {
	case spec.Labels[LabelStack] == "":
		return "no stack"
	case OwnNetworkOf(&spec.TaskTemplate) == "host":
		return "the network of its machine"
	case e != nil && e.Mode == swarm.ResolutionModeDNSRR:
		return "the endpoint mode dnsrr"
	case slices.ContainsFunc(portsOf(e), func(p swarm.PortConfig) bool { return !Ingress(p) }):
		return "a port in host mode"
	}
	return ""
}

// AssignedSleep is what nodes need to count a service's clients, and to make them wait.
type AssignedSleep struct {
	// After is Service.SleepAfter.
	After time.Duration `json:"After,omitempty"`
	// Phase, Since and Callers are those of Sleep, and empty while the service is awake.
	Phase   SleepPhase `json:"Phase,omitempty"`
	Since   time.Time  `json:"Since,omitzero"`
	Callers []string   `json:"Callers,omitempty"`
}

// AssignedSleep returns nil for a service that is awake and never sleeps.
func (s *Service) AssignedSleep() *AssignedSleep {
	after := s.SleepAfter()
	switch {
	case s.Sleep.Phase != "" && !s.PendingDelete:
		return &AssignedSleep{After: after, Phase: s.Sleep.Phase, Since: s.Sleep.Since, Callers: s.Sleep.Callers}
	case after > 0:
		return &AssignedSleep{After: after}
	}
	return nil
}
