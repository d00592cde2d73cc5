package dispatch

import (
	"encoding/json"
	"net/netip"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/sched/sleep"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Facts is what a node reports about itself when a session begins, and after each change.
type Facts struct {
	Description swarm.NodeDescription `json:"Description"`
	// Addr is the address at which others reach the node; empty means the one from which it calls.
	Addr string `json:"Addr,omitempty"`
	// ControlAddr is host:port of the node's control port, if it is a manager.
	ControlAddr string `json:"ControlAddr,omitempty"`
	// MeshKey is the node's WireGuard public key, base64. Endpoint is its UDP address; if that is unspecified, the one
	// from which the node calls.
	MeshKey string `json:"MeshKey,omitempty"`
	// NextMeshKey is the key that the node wants to change to. It may do so when its assignments have that key.
	NextMeshKey  string            `json:"NextMeshKey,omitempty"`
	Endpoint     netip.AddrPort    `json:"Endpoint,omitzero"`
	HostPrefixes []netip.Prefix    `json:"HostPrefixes,omitempty"`
	MinPort      uint16            `json:"MinPort,omitempty"`
	PortErrors   map[string]string `json:"PortErrors,omitempty"`
	// PortsElsewhere are the published ports that are bound to addresses which this node does not have.
	PortsElsewhere []string `json:"PortsElsewhere,omitempty"`
	// Unreached are the IDs of the nodes that are up, but to which this node has no path in the mesh.
	Unreached []string `json:"Unreached,omitempty"`
	// Volumes are the volumes with data of services, by name. nil: the node could not list them, and the store keeps
	// what it has.
	Volumes []state.Volume `json:"Volumes"`
	// Paths are the places besides Volumes where tasks have data on the node. It is ignored if Volumes is nil.
	Paths []state.DataPath `json:"Paths,omitempty"`
	Disk  state.Disk       `json:"Disk,omitzero"`
	// MachinePaths are the paths of the machine with data of the node's tasks, as far as it has looked at them.
	MachinePaths []state.MachinePath `json:"MachinePaths,omitempty"`
	// BindSources has the paths of downMessage.Watch at which the node has looked since its process started.
	BindSources map[string]state.BindSource `json:"BindSources,omitempty"`
	// Trusts are the CAs that the node trusts (secrets.Identity.Trusts).
	Trusts []string `json:"Trusts,omitempty"`
	// Leaving: the node is about to stop together with its tasks, or has given up its engine.
	Leaving bool `json:"Leaving,omitempty"`
	// EngineError is why the node's container engine does not answer; empty if it does.
	EngineError string `json:"EngineError,omitempty"`
	// StartError is why the engine cannot start containers on this machine. Running containers are not affected.
	StartError string `json:"StartError,omitempty"`
}

// TaskStatus is the status of one task.
type TaskStatus struct {
	TaskID string           `json:"TaskID"`
	Status swarm.TaskStatus `json:"Status"`
	// Reasons belongs to the texts of Status.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// LogRequest requests the output of a task from its node.
type LogRequest struct {
	TaskID  string                `json:"TaskID"`
	Options container.LogsOptions `json:"Options"`
}

// Kinds of reverse streams.
const (
	kindLogs    = "logs"
	kindVolumes = "volumes"
)

// upMessage is a message from a node. An empty one is a heartbeat.
type upMessage struct {
	Facts    *Facts       `json:"Facts,omitempty"`
	Batch    uint64       `json:"Batch,omitempty"` // sequence number of this batch of Statuses
	Statuses []TaskStatus `json:"Statuses,omitempty"`
	Resync   bool         `json:"Resync,omitempty"`  // send the full assignments again
	Applied  uint64       `json:"Applied,omitempty"` // the delta with this index is in effect
	Ask      []uint64     `json:"Ask,omitempty"`     // answer with Known when the low-water mark reaches each of these
	Refusal  *openRefusal `json:"Refusal,omitempty"`
	Ending   bool         `json:"Ending,omitempty"` // the node's process shuts down cleanly; its tasks continue
	// Absence, with Ending, is how long it may take to come back, because it is being upgraded.
	Absence time.Duration `json:"Absence,omitempty"`
	// Usage replaces the services that are in use on the node (usage.go). A session begins with none.
	Usage *map[string]string `json:"Usage,omitempty"`
	// Idle comes with Usage, and has those of its services that have no client now.
	Idle map[string]time.Time `json:"Idle,omitempty"`
	// Load replaces what the node has measured of its memory. A session begins with none.
	Load *sleep.Load `json:"Load,omitempty"`
	// Digest, in the first message, describes the assignments that the node has already.
	Digest *assign.Digest `json:"Digest,omitempty"`
}

// downMessage is a message from the leader. An empty one is a heartbeat.
type downMessage struct {
	Welcome *welcome     `json:"Welcome,omitempty"`
	Delta   *state.Delta `json:"Delta,omitempty"`
	More    bool         `json:"More,omitempty"`  // the next delta belongs to this one: wait for it
	Ack     uint64       `json:"Ack,omitempty"`   // the batch with this number is in the store
	Known   uint64       `json:"Known,omitempty"` // the low-water mark
	Open    *openRequest `json:"Open,omitempty"`
	Renew   bool         `json:"Renew,omitempty"` // get a new certificate: for another role, or by another CA
	Roots   []byte       `json:"Roots,omitempty"` // the certificates of the CAs that the node must trust from now on
	Level   int          `json:"Level,omitempty"` // the swarm's (state.Level)
	// CloneOf refuses the session of a clone: the original node has a session from this address.
	CloneOf string `json:"CopyOf,omitempty"`
	// Watch replaces the paths for which the node reports Facts.BindSources. The list may be empty.
	Watch *[]string `json:"Watch,omitempty"`
	// Hashes comes with the last part of a delta (assign.Update.Hashes).
	Hashes map[string]uint64 `json:"Hashes,omitempty"`
	// Stretch is the factor for the session's heartbeat period and timeout from now on. It begins at 1.
	Stretch int `json:"Stretch,omitempty"`
}

type welcome struct {
	Period  time.Duration `json:"Period"`
	Timeout time.Duration `json:"Timeout"`
	// Term is the leader's term in Raft.
	Term uint64 `json:"Term,omitempty"`
}

// openRequest makes the node open a reverse stream. openRefusal is its answer if it does not.
type openRequest struct {
	ID      string          `json:"ID"`
	Kind    string          `json:"Kind"`
	Request json.RawMessage `json:"Request"`
}

type openRefusal struct {
	ID      string `json:"ID"`
	Message string `json:"Message"`
}
