package api

import (
	"context"
	"time"
)

// Egress is the answer of RouteEgress. It is empty for a service without a list that was refused nothing.
type Egress struct {
	// List is the value of the service's label, if it has one.
	List string `json:"List,omitempty"`
	// PublicOnly is set if an admin has confined the service's stack.
	PublicOnly bool `json:"PublicOnly,omitempty"`
	// OnHold is set while the swarm lets no task reach the outside, whatever its list says (state.Cluster.IsOnHold).
	OnHold bool `json:"OnHold,omitempty"`
	// Refused has the latest destinations first. Like logs, their names come from the tasks.
	Refused []RefusedDestination `json:"Refused,omitempty"`
	// Machine has the ports of their own machines that tasks have asked for without an entry.
	Machine []MachinePort `json:"Machine,omitempty"`
	// Unanswered names the nodes whose refusals are missing.
	Unanswered []string `json:"Unanswered,omitempty"`
}

// IsLimited reports whether anything limits where the service may connect, apart from its own machine.
func (e *Egress) IsLimited() bool { return e.List != "" || e.PublicOnly || e.OnHold }

// WhyOnHold explains the refusals of an Egress that is OnHold.
const WhyOnHold = "the tasks of a restored swarm reach nothing outside it until `meshswarm swarm take-over`"

// RefusedDestination counts the refusals of a destination since the nodes' agents have started.
type RefusedDestination struct {
	// Host is a name or an address, in printable ASCII.
	Host string `json:"Host"`
	// Addr is the latest address of a connection if Host is a name. The task may have used the address itself.
	Addr string `json:"Addr,omitempty"`
	// Private is set for an address that is not public.
	Private bool `json:"Private,omitempty"`
	// Port is zero for icmp and dns.
	Port uint16 `json:"Port,omitempty"`
	// Protocol is tcp, udp or icmp, or dns for the look-up of a name.
	Protocol string    `json:"Protocol"`
	Count    uint64    `json:"Count"`
	Last     time.Time `json:"Last"`
	// Entry would allow the destination if it were added to the list. It is empty if no entry would.
	Entry string `json:"Entry,omitempty"`
	// Machine and StillOpen appear only in a node's answer. They mark a MachinePort.
	Machine   bool `json:"Machine,omitempty"`
	StillOpen bool `json:"StillOpen,omitempty"`
}

// Egress asks the nodes what they have refused to a service.
func (c Client) Egress(ctx context.Context, service string) (Egress, error) {
	return Ask[Egress](ctx, c, RouteEgress.For(service))
}
