package enroll

// Mark begins the lines that the machine writes for this command. All others are from the account's login scripts.
const Mark = "meshswarm-enroll: "

// Request is a line of JSON that tells the machine what to become. The two ends may be of different versions.
type Request struct {
	// Up has flags of `meshswarm up`.
	Up []string `json:"Up,omitempty"`
	// SwarmID is the swarm to join, with Token, at the first of Managers that answers. Version is what its nodes run,
	// and DataPathPort its port for the mesh. Without an ID the machine stays in the swarm that it has, or creates one.
	SwarmID      string   `json:"SwarmID,omitempty"`
	Token        string   `json:"Token,omitempty"`
	Managers     []string `json:"Managers,omitempty"`
	Version      string   `json:"Version,omitempty"`
	DataPathPort uint32   `json:"DataPathPort,omitempty"`
	// OnlyManager leaves the machine alone unless it is a manager already.
	OnlyManager bool `json:"OnlyManager,omitempty"`
	// Sudo allows the steps that need root. Password is for sudo.
	Sudo     bool   `json:"Sudo,omitempty"`
	Password string `json:"Password,omitempty"`
}

// Result is the answer to a Request.
type Result struct {
	// Error says why the machine is no node. With AskPassword nothing was done, and another Request may follow.
	Error       string `json:"Error,omitempty"`
	AskPassword bool   `json:"AskPassword,omitempty"`
	// NodeID is empty if the machine was left alone. Known is set if it was a member before.
	NodeID string `json:"NodeID,omitempty"`
	Known  bool   `json:"Known,omitempty"`
	// Socket is the node's, if commands on the machine do not find it by themselves.
	Socket string `json:"Socket,omitempty"`
	// Notes are for the user, and ForRoot is what is left for root to do.
	Notes   []string   `json:"Notes,omitempty"`
	ForRoot []RootStep `json:"ForRoot,omitempty"`
}

// RootStep is a shell command with sudo, and what it allows.
type RootStep struct {
	For     string `json:"For"`
	Command string `json:"Command"`
}
