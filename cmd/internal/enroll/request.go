package enroll

import (
	"net/netip"

	"github.com/docker/docker/api/types/swarm"
)

// Mark begins the lines that the machine writes for this command. All other lines come from the account's login
// scripts.
const Mark = "meshswarm-enroll: "

// Request is a line of JSON that tells the machine what to become. The two ends may be of different versions.
type Request struct {
	// Up holds flags for `meshswarm up`.
	Up []string `json:"Up,omitempty"`
	// SwarmID is the swarm to join, with Token, at the first of Managers that answers. Version is what its nodes run,
	// and DataPathPort its port for the mesh. Without an ID the machine stays in the swarm that it has, or creates one.
	SwarmID      string   `json:"SwarmID,omitempty"`
	Token        string   `json:"Token,omitempty"`
	Managers     []string `json:"Managers,omitempty"`
	Version      string   `json:"Version,omitempty"`
	DataPathPort uint32   `json:"DataPathPort,omitempty"`
	// LowestPort is the lowest port that the swarm publishes, or 0.
	LowestPort uint32 `json:"LowestPort,omitempty"`
	// Fallbacks are the addresses in Managers that no manager advertises. They are used only if no other one answers.
	Fallbacks []string `json:"Fallbacks,omitempty"`
	// WantSurvey asks a machine that is about to join to change nothing, and to answer with a Survey.
	WantSurvey bool `json:"WantSurvey,omitempty"`
	// Addr and Hostname are what the node should advertise, unless its flags set them.
	Addr     string `json:"Addr,omitempty"`
	Hostname string `json:"Hostname,omitempty"`
	// OnlyManager leaves the machine alone unless it is a manager already.
	OnlyManager bool `json:"OnlyManager,omitempty"`
	// Sudo allows the steps that need root. The machine announces each before it runs, in a Result with only Step.
	// Password is for sudo.
	Sudo     bool   `json:"Sudo,omitempty"`
	Password string `json:"Password,omitempty"`
}

// Removal is a line of JSON from `node rm`. Without Uninstall it only asks for the IDs of the node and its swarm.
type Removal struct {
	DataDir   string `json:"DataDir,omitempty"`
	Uninstall bool   `json:"Uninstall,omitempty"`
	Volumes   bool   `json:"Volumes,omitempty"`
	// Force accepts a machine on which no node is found.
	Force bool `json:"Force,omitempty"`
}

// Maintenance is a line of JSON from `node reboot`. The answer always describes the node and the machine's boot.
type Maintenance struct {
	DataDir string `json:"DataDir,omitempty"`
	// NodeID, if set, is the node that the machine must have.
	NodeID string `json:"NodeID,omitempty"`
	// Sudo makes the request fail unless the account can act as root. Password is for sudo.
	Sudo     bool   `json:"Sudo,omitempty"`
	Password string `json:"Password,omitempty"`
	// Run is a shell command for root. The end of its output is in Result.Notes.
	Run string `json:"Run,omitempty"`
	// Reboot reboots the machine, unless it has booted since Boot.
	Reboot bool   `json:"Reboot,omitempty"`
	Boot   string `json:"Boot,omitempty"`
}

// Survey describes the node that a machine would become if it joined now.
type Survey struct {
	// Manager is the address at which a manager has answered.
	Manager string `json:"Manager"`
	// Addr and Hostname are what the node would advertise. They are fixed if flags have set them.
	Addr      netip.AddrPort `json:"Addr,omitzero"`
	FixedAddr bool           `json:"FixedAddr,omitempty"`
	Hostname  string         `json:"Hostname"`
	FixedName bool           `json:"FixedName,omitempty"`
	// SSHPort is the machine's own port at which the login has arrived.
	SSHPort uint16 `json:"SSHPort,omitempty"`
}

// Result is the answer to a Request, a Removal or a Maintenance.
type Result struct {
	// Step is a command that root is about to run. Another Result follows.
	Step string `json:"Step,omitempty"`
	// Error says why the request has failed. With AskPassword nothing was done, and another Request may follow.
	Error       string `json:"Error,omitempty"`
	AskPassword bool   `json:"AskPassword,omitempty"`
	// More is set if nothing was done, and the machine waits for the next request.
	More   bool    `json:"More,omitempty"`
	Survey *Survey `json:"Survey,omitempty"`
	// MemberOf is the ID of the node's swarm, in the answer to a Removal.
	MemberOf string `json:"MemberOf,omitempty"`
	// Boot differs for each boot of the machine, and NodeState is empty unless its node runs. Both answer a
	// Maintenance.
	Boot      string               `json:"Boot,omitempty"`
	NodeState swarm.LocalNodeState `json:"NodeState,omitempty"`
	// Inhibited is set, with Error, if a reboot has failed while a program on the machine blocks shutdowns.
	Inhibited bool `json:"Inhibited,omitempty"`
	// Restarted is set if the node was restarted, because it ran with other flags.
	Restarted bool `json:"Restarted,omitempty"`
	// NoBoot says why the node will not start at boot, and what to do. Runtime holds the lines that `up` printed about
	// the container runtime.
	NoBoot  string   `json:"NoBoot,omitempty"`
	Runtime []string `json:"Runtime,omitempty"`
	// NodeID is empty if the machine was left alone. Known is set if it was a member before.
	NodeID string `json:"NodeID,omitempty"`
	Known  bool   `json:"Known,omitempty"`
	// Socket is the path of the node's socket, if commands on the machine would not find it by themselves.
	Socket string `json:"Socket,omitempty"`
	// Notes are for the user, and ForRoot is what is left for root to do.
	Notes   []string   `json:"Notes,omitempty"`
	ForRoot []RootStep `json:"ForRoot,omitempty"`
}

// Final reports whether the machine takes no further request.
func (r Result) Final() bool { return !r.AskPassword && !r.More }

// RootStep is a shell command with sudo. For names its purpose, and completes the phrase "for ...".
type RootStep struct {
	For     string `json:"For"`
	Command string `json:"Command"`
}
