package api

import (
	"fmt"
	"strings"
	"time"
)

// Machine describes the node's process and machine for `meshswarm doctor`, which runs in another process.
type Machine struct {
	// DataDir is the node's data directory.
	DataDir string `json:"DataDir"`
	// OpenFiles is how many files the process may have open.
	OpenFiles uint64 `json:"OpenFiles"`
	// Groups are the IDs of the process' groups.
	Groups []int `json:"Groups,omitempty"`
	// NoLeader is true if the node is in a swarm and has no session with a leader.
	NoLeader bool `json:"NoLeader,omitempty"`
	// ProxyError is why the node's HTTP proxy cannot connect to a manager, while NoLeader is set.
	ProxyError string `json:"ProxyError,omitempty"`
	// Waiting has a line, with the reason, for each task that should run and does not, while NoLeader is set.
	Waiting []string `json:"Waiting,omitempty"`
	// Hostname is the node's name in the swarm; Docker's info has the engine's.
	Hostname string `json:"Hostname,omitempty"`
	// StartError is why the node's built-in engine cannot start any container on this machine.
	StartError string `json:"StartError,omitempty"`
	// Drained is true if the node is not meant to run tasks.
	Drained bool `json:"Drained,omitempty"`
	// Overlaps are the subnets that the node knows, and that its machine also has routes to.
	Overlaps []Overlap `json:"Overlaps,omitempty"`
	// LongestGrace is the longest stop_grace_period of the node's tasks, in nanoseconds.
	LongestGrace time.Duration `json:"LongestGrace,omitempty"`
	// PortErrors has the published ports that the node cannot serve ("8080/tcp"), with the reasons.
	PortErrors map[string]string `json:"PortErrors,omitempty"`
}

// WaitingText returns Machine.Waiting as a paragraph for users, or "" if no task waits.
func WaitingText(waiting []string) string {
	if len(waiting) == 0 {
		return ""
	}
	return "These tasks of this node do not run:\n    " + strings.Join(waiting, "\n    ") + "\n"
}

// EngineAddr answers GET /meshswarm/engine.
type EngineAddr struct {
	// Addr is the address of the node's container engine, in the form of DOCKER_HOST.
	Addr string `json:"Addr"`
}

// DownResponse is the response of a node that stops but leaves something running.
type DownResponse struct {
	Warning string `json:"Warning"`
}

// WaitsHeader is in responses to pings while the node stops or leaves. It says what the node waits for.
const WaitsHeader = "Meshswarm-Waits"

// Overlap is a subnet of the swarm that a node also has a route to.
type Overlap struct {
	// Network is the name of the subnet's network, and empty for the mesh.
	Network string `json:"Network,omitempty"`
	Ingress bool   `json:"Ingress,omitempty"`
	Subnet  string `json:"Subnet"`
	// Node is the name of a node that has Route.
	Node  string `json:"Node"`
	Route string `json:"Route"`
	// Hidden is, for the mesh, the address in Route that the node's tasks cannot reach; empty if there is none.
	Hidden string `json:"Hidden,omitempty"`
}

// Text says in one line what overlaps, and whom that harms.
func (o Overlap) Text() string {
	what, harm := "network "+o.Network, "its tasks cannot reach machines there"
	switch {
	case o.Ingress:
		harm = "tasks with published ports or without a network cannot reach machines there"
	case o.Network == "" && o.Hidden != "":
		what, harm = "the mesh", "tasks on that node cannot reach a machine at "+o.Hidden
	case o.Network == "":
		what, harm = "the mesh", "tasks do not see the addresses of clients from there"
	}
	return fmt.Sprintf("%s (%s) overlaps %s, to which node %s has a route: %s", what, o.Subnet, o.Route, o.Node, harm)
}

// Remedy returns a command, or a few words, that end the harm.
func (o Overlap) Remedy() string {
	switch {
	case o.Ingress:
		return "meshswarm network move-ingress"
	case o.Network == "":
		return "give such machines addresses outside of " + o.Subnet + ", or create a new swarm: the mesh cannot move"
	}
	return "meshswarm network create NEW, then for each service: meshswarm service update --network-add NEW " +
		"--network-rm " + o.Network + " SERVICE, then: meshswarm network rm " + o.Network
}

// PeerProbe is the result of a connection to another node through the mesh.
type PeerProbe struct {
	ID       string `json:"ID"`
	Hostname string `json:"Hostname"`
	// Addr is the endpoint of its mesh; empty for a node that has joined but never started.
	Addr string `json:"Addr"`
	// Relay is the host name of the manager that relays the datagrams to the node; empty if they go there directly.
	Relay string `json:"Relay,omitempty"`
	// RTT is the round trip that the mesh has measured; 0 if it has measured none.
	RTT time.Duration `json:"RTT,omitempty"`
	// Direct is the address that the datagrams go to, if they go there directly.
	Direct string `json:"Direct,omitempty"`
	// Avoided is for how much longer the direct path is not tried, because it broke or lost too many packets.
	Avoided time.Duration `json:"Avoided,omitempty"`
	// NAT is the kind of NAT that the probed node is behind, and OwnNAT the same for the node that answers: "none",
	// "cone", "symmetric", "yes" for either of these two, or empty if that is unknown.
	NAT    string `json:"NAT,omitempty"`
	OwnNAT string `json:"OwnNAT,omitempty"`
	// Of Pings, Lost had no answer. MTU is the largest packet that has arrived. All need ProbeOptions.Measure.
	Pings int `json:"Pings,omitempty"`
	Lost  int `json:"Lost,omitempty"`
	MTU   int `json:"MTU,omitempty"`
	// Down is true if the leader considers the node down.
	Down bool `json:"Down,omitempty"`
	// Took is how long the connection took; Err says why it failed.
	Took time.Duration `json:"Took,omitempty"`
	Err  string        `json:"Err,omitempty"`
}

// ProbeOptions are the parameters "node" and "measure" of a request.
type ProbeOptions struct {
	Node    string // an ID; empty: all
	Measure bool   // it takes a second longer
}

// CAProbe describes the external CAs. It is empty where the managers sign certificates themselves.
type CAProbe struct {
	Servers []ServerProbe `json:"Servers"`
	// Expires is when the first of the nodes' certificates expires.
	Expires time.Time `json:"Expires"`
}

// ServerProbe is one external CA; Err says why it cannot be reached.
type ServerProbe struct {
	URL string `json:"URL"`
	Err string `json:"Err,omitempty"`
}

// StateDigest identifies the swarm's state on a manager: managers at the same index have the same digest.
type StateDigest struct {
	Index  uint64 `json:"Index"`
	SHA256 string `json:"SHA256"`
}
