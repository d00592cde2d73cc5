package state

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// MachineRule says whether a service's tasks reach the ports of the machines that they run on. The leader records it
// when it creates or deploys a service. With the zero value they reach all ports, as in a service that was stored
// before level 7, so no upgrade or restore takes anything from a running task. It is no part of a revision, and
// therefore restarts nothing.
type MachineRule struct {
	// ClosedFrom is the first SpecVersion whose tasks need an entry that opens their machine, or 0. The tasks that an
	// update replaces cannot have the new entry, so they keep their ports until they end.
	ClosedFrom uint64 `json:"ClosedFrom,omitempty"`
	// Approved has those results of egress.MachineEntries that an admin has deployed. Only they open a machine.
	// The leader cannot refuse the others, because it does not know all addresses and names of the machines.
	Approved []string `json:"Approved,omitempty"`
}

// ClosedForAll is the value of ClosedFrom that covers all tasks, and that no rollback takes back.
const ClosedForAll = 1

// TaskMachine is a MachineRule as it applies to one task.
type TaskMachine struct {
	Closed   bool     `json:"Closed,omitempty"`
	Approved []string `json:"Approved,omitempty"`
}

// Equal reports whether two rules are the same.
func (m TaskMachine) Equal(other TaskMachine) bool {
	return m.Closed == other.Closed && slices.Equal(m.Approved, other.Approved)
}

// For returns the rule for a task of the service, which may be a hook or a one-off command.
func (r MachineRule) For(t *Task) TaskMachine {
	if r.ClosedFrom == 0 || t.ServiceVersion() < r.ClosedFrom {
		return TaskMachine{}
	}
	return TaskMachine{Closed: true, Approved: r.Approved}
}

// RolledBack returns the rule after the rollback of a SpecVersion. If that version has closed the machine, it opens
// again, because the earlier spec may depend on it.
func (r MachineRule) RolledBack(version uint64) MachineRule {
	if r.ClosedFrom == version && version != ClosedForAll {
		return MachineRule{}
	}
	return r
}

// ServiceVersion returns the SpecVersion of the service that a task comes from. That of a hook has further bits.
func (t *Task) ServiceVersion() uint64 { return t.SpecVersion % hookVersions }

// NameServers returns the name servers that a spec, which may be nil, has in place of the machine's.
func NameServers(c *swarm.ContainerSpec) []string {
	if c == nil || c.DNSConfig == nil {
		return nil
	}
	return c.DNSConfig.Nameservers
}
