package state

import (
	"net/netip"
	"time"

	"github.com/docker/docker/api/types/swarm"
)

// Assignments is everything that the leader sends to one node: the tasks that it runs, and what it needs to carry their
// packets. The leader computes it (sched/assign), the session carries its changes (Delta), and the node keeps the last
// one on disk.
type Assignments struct {
	// Tasks that this node runs or has to stop, by ID.
	Tasks map[string]AssignedTask `json:"Tasks,omitempty"`
	// Networks by ID: those with a task on this node, and the ingress network.
	Networks map[string]AssignedNetwork `json:"Networks,omitempty"`
	// Services by ID: those in Networks, and all that publish ports or have sites.
	Services map[string]AssignedService `json:"Services,omitempty"`
	// Endpoints by task ID: tasks of any node that are in Networks or serve a published port or a site.
	Endpoints map[string]Endpoint `json:"Endpoints,omitempty"`
	// Nodes by ID: all other members of the swarm, and this node itself.
	Nodes map[string]AssignedNode `json:"Nodes,omitempty"`
	// VolumeSets by ID: those in which this node has a part (VolumeSet.Nodes).
	VolumeSets map[string]VolumeSet `json:"VolumeSets,omitempty"`
}

// AssignedTask is a task with the spec it follows.
type AssignedTask struct {
	Task Task           `json:"Task"`
	Spec swarm.TaskSpec `json:"Spec"`
	// EndpointSpec holds the host-mode ports.
	EndpointSpec *swarm.EndpointSpec `json:"EndpointSpec,omitempty"`
	// ServiceLabels are for templates, and contain the addresses where host-mode ports listen (PublishedAt).
	ServiceLabels map[string]string `json:"ServiceLabels,omitempty"`
	// RegistryAuth is Service.RegistryAuth.
	RegistryAuth string      `json:"RegistryAuth,omitempty"`
	FormerPorts  FormerPorts `json:"FormerPorts,omitempty"`
	// Discards have the names of the task's volumes, so the node deletes them before it prepares the task.
	Discards []Discard `json:"Discards,omitempty"`
	// Machine is the service's MachineRule for this task.
	Machine TaskMachine `json:"Machine,omitzero"`
	// Order is the service's place in its stack's depends_on.
	Order TaskOrder `json:"Order,omitzero"`
	// CanSleep is set if the service has a Service.SleepAfter. Such tasks are killed first when memory runs out.
	CanSleep bool `json:"CanSleep,omitempty"`
}

// AssignedNetwork is what a node needs to know about a network.
type AssignedNetwork struct {
	ID       string         `json:"ID"`
	Name     string         `json:"Name"`
	Subnets  []netip.Prefix `json:"Subnets"`
	Gateways []netip.Addr   `json:"Gateways"` // one per subnet
	Internal bool           `json:"Internal,omitempty"`
	Ingress  bool           `json:"Ingress,omitempty"`
	// Attachable networks accept containers that belong to no service.
	Attachable bool `json:"Attachable,omitempty"`
	MTU        int  `json:"MTU,omitempty"` // 0: the node's choice
	// Created is when the network was made.
	Created time.Time `json:"Created,omitzero"`
}

// AssignedService is a service as seen in its networks.
type AssignedService struct {
	ID   string `json:"ID"`
	Name string `json:"Name"`
	// Stack is the service's stack, "" for none: a name that exists in two stacks resolves to the service of the task's
	// own stack.
	Stack string `json:"Stack,omitempty"`
	// Removed: the user has removed the service, and its tasks are still stopping. It keeps its names as long as no
	// other service has them.
	Removed bool `json:"Removed,omitempty"`
	// VIPs by network ID; empty for dnsrr.
	VIPs map[string][]netip.Addr `json:"VIPs,omitempty"`
	// Aliases by network ID.
	Aliases map[string][]string `json:"Aliases,omitempty"`
	// Ports are the published ports with the numbers that the allocator chose.
	Ports []swarm.PortConfig `json:"Ports,omitempty"`
	// PublishAt has the addresses of ports that listen only at some, by PortName.
	PublishAt map[string][]netip.Addr `json:"PublishAt,omitempty"`
	// Web is nil for a service without sites.
	Web *AssignedWeb `json:"Web,omitempty"`
	// Sleep is nil unless the service's clients are counted, or have to wait.
	Sleep *AssignedSleep `json:"Sleep,omitempty"`
}

// Endpoint is what others need to reach a task.
type Endpoint struct {
	TaskID    string `json:"TaskID"`
	ServiceID string `json:"ServiceID"`
	NodeID    string `json:"NodeID"`
	Slot      int    `json:"Slot"`
	// Name is service.slot.taskid, the container's name. Hostname is the host name inside the container.
	Name     string `json:"Name"`
	Hostname string `json:"Hostname,omitempty"`
	// Addrs by network ID.
	Addrs map[string][]netip.Addr `json:"Addrs"`
	// Aliases by network ID, only for a task without a service: other tasks have those of their service.
	Aliases map[string][]string `json:"Aliases,omitempty"`
	State   EndpointState       `json:"State"`
	// WebAddr is where the task's node reaches it for its service's sites; zero if there are none.
	WebAddr     netip.Addr  `json:"WebAddr,omitzero"`
	FormerPorts FormerPorts `json:"FormerPorts,omitempty"`
	// Starting is set for a task with HabitPeers whose container runs, but is not healthy yet. Its State is EndpointUp.
	Starting bool `json:"Starting,omitempty"`
	// Sole is set for the tasks of a service with HabitPeers and one replica. An update may have two of them at once.
	Sole bool `json:"Sole,omitempty"`
}

// EndpointState is whether an endpoint accepts new flows.
type EndpointState string

// Endpoint states. An endpoint that is gone is no longer listed.
const (
	// EndpointUp: routed to, but not (yet) serving: starting, or not healthy. It has an address, but gets no clients
	// of its service, except as Endpoint.Starting.
	EndpointUp EndpointState = "up"
	// EndpointServing: running and healthy.
	EndpointServing EndpointState = "serving"
	// EndpointDraining: told to stop, but still running; existing flows continue.
	EndpointDraining EndpointState = "draining"
)

// AssignedNode is another member of the swarm.
type AssignedNode struct {
	ID       string       `json:"ID"`
	Hostname string       `json:"Hostname"`
	Mesh     MeshIdentity `json:"Mesh"`
	// ControlAddr is set for managers: where sessions may go.
	ControlAddr string `json:"ControlAddr,omitempty"`
	Down        bool   `json:"Down,omitempty"`
	// Drained tells a node that nobody expects it to start containers.
	Drained bool `json:"Drained,omitempty"`
	// WebAddrs is the node's LabelWebAddress. Rate limits exempt the addresses of nodes.
	WebAddrs string `json:"WebAddrs,omitempty"`
}

// Delta is a change of Assignments. Full replaces everything; otherwise Seq must be the last one plus one, and after a
// gap the receiver has to request a full one.
type Delta struct {
	Seq uint64 `json:"Seq"`
	// Index is the store index from which the assignments after this delta were computed: a node that has applied the
	// delta has applied every change up to it.
	Index uint64 `json:"Index"`
	Full  bool   `json:"Full,omitempty"`
	// Shares counts the shares that were sent before this delta and belong to it. A share is a message with changes
	// that many nodes get, encoded once for all of them (sched/assign).
	Shares int `json:"Shares,omitempty"`
	// Forget lists networks whose shares are no longer valid.
	Forget []string `json:"Forget,omitempty"`
	// Set and Remove are for this node only.
	Set    Assignments `json:"Set"`
	Remove Removals    `json:"Remove,omitzero"`
}

// Removals lists the keys to forget, per map of Assignments.
type Removals struct {
	Tasks     []string `json:"Tasks,omitempty"`
	Networks  []string `json:"Networks,omitempty"`
	Services  []string `json:"Services,omitempty"`
	Endpoints []string `json:"Endpoints,omitempty"`
	Nodes     []string `json:"Nodes,omitempty"`

	VolumeSets []string `json:"VolumeSets,omitempty"`
}
