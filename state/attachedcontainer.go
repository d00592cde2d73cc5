package state

import (
	"net/netip"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// AttachedContainer is a container that a user runs in networks of the swarm (docker run --network). Its task is only a
// sandbox: the container joins the sandbox's network namespace each time it starts, and the task ends with the
// container. A label of the container stores this as JSON, except for what is only known when it starts.
type AttachedContainer struct {
	// Container is its ID in the node's engine, Name its name there, and Started the time of its last start, as the
	// engine has it. They are set when it starts.
	Container, Name, Started string `json:"-"`
	// Joins is set for the task that adds one network to a container that runs. Its sandbox joins the container's
	// network namespace, and Started is when that container was last started.
	Joins bool `json:"-"`
	// Sandbox is the name of the container that owns the network namespace.
	Sandbox  string            `json:"Sandbox"`
	Networks []AttachedNetwork `json:"Networks"`
	// Local are networks of the node's engine that it is in, too.
	Local []AttachedNetwork `json:"Local,omitempty"`
	// Interfaces are the names that the user has chosen for its devices, by the IDs of Networks.
	Interfaces map[string]string `json:"Interfaces,omitempty"`
	// The engine accepts these settings only for the container that owns the network namespace.
	Hostname string             `json:"Hostname,omitempty"`
	Hosts    []string           `json:"Hosts,omitempty"` // "name:address", as in docker run --add-host
	DNS      *swarm.DNSConfig   `json:"DNS,omitempty"`
	Sysctls  map[string]string  `json:"Sysctls,omitempty"` // net.* only
	Ports    []swarm.PortConfig `json:"Ports,omitempty"`
	// PublishAt are labels like those of a service that set the addresses on which Ports listen (LabelPublish).
	PublishAt map[string]string `json:"PublishAt,omitempty"`
	// MachineClosed is set unless 0.6 has created the container. Only Hosts then open its machine's ports.
	MachineClosed bool `json:"MachineClosed,omitempty"`
	// EtcFiles are the files in /etc that the node mounts into a container of Podman. Clients do not see these mounts.
	EtcFiles []string `json:"EtcFiles,omitempty"`
}

// AttachedNetwork is a container's attachment to one network.
type AttachedNetwork struct {
	ID      string   `json:"ID"`
	Name    string   `json:"Name"`
	Aliases []string `json:"Aliases,omitempty"`
	// Addrs are the requested addresses. The leader chooses those of other address families.
	Addrs []netip.Addr `json:"Addrs,omitempty"`
}

// LabelStarted has AttachedContainer.Started in the ContainerSpec of an attachment.
const LabelStarted = "started"

// LabelMachineClosed has AttachedContainer.MachineClosed there.
const LabelMachineClosed = "machine-closed"

// AttachedTo returns the container that a task connects, or "", and AttachedContainer.Joins. The leader allows one task
// for each ContainerID, so the ID of a task that joins has a slash and the network's ID at its end.
func AttachedTo(t *swarm.TaskSpec) (container string, joins bool) {
	if t.NetworkAttachmentSpec != nil {
		container, _, joins = strings.Cut(t.NetworkAttachmentSpec.ContainerID, "/")
	}
	return container, joins
}
