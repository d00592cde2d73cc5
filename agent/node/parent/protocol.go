package parent

import "time"

// Protocol is the version of the messages that the processes of a node exchange in an upgrade. Binaries with the same
// version can replace each other.
const Protocol = 1

// Variables of the environment by which a process knows its role. They are not for users: each removes its own.
const (
	parentEnv = "_MESHSWARM_PARENT" // has the state, as JSON
	agentEnv  = "_MESHSWARM_AGENT"  // has the name of the process
)

// The descriptors that an agent gets, after its standard streams.
const (
	// ReadyFD is Config.ReadyFD in the first agent.
	ReadyFD   = 3
	controlFD = 4
	lockFD    = 5
)

// Config is what a parent needs. It is also what it passes to itself when it executes another program.
type Config struct {
	// Program is the path of the installed program.
	Program string `json:"Program"`
	// FirstArgs start the first agent, NextArgs the later ones. Both are without the program's name.
	FirstArgs []string `json:"FirstArgs,omitempty"`
	NextArgs  []string `json:"NextArgs"`
	// LockFD has the lock of the data directory. The agents get it, too, so that it is held until the last has ended.
	LockFD int `json:"LockFD"`
	// ReadyFD, if it is not 0, is passed to the first agent, and closed.
	ReadyFD int `json:"ReadyFD,omitempty"`
	// Log is the path of the file that the standard streams are open on, if agents rotate it.
	Log string `json:"Log,omitempty"`
}

// state is what a parent starts with.
type state struct {
	Config
	// Agents are its children after an upgrade, the current one last.
	Agents []runningAgent `json:"Agents,omitempty"`
}

type runningAgent struct {
	PID int `json:"PID"`
	FD  int `json:"FD"`
}

// Upgrade is an agent's request to be replaced.
type Upgrade struct {
	// Program is the path of the new binary. Unless it is the installed one, the parent renames it over the installed
	// binary if the upgrade succeeds, and otherwise removes it.
	Program string `json:"Program"`
	// Timeout is how long the new agent may take to become healthy.
	Timeout time.Duration `json:"Timeout"`
}

// Kinds of message.
const (
	// To an agent, as the first message: it is the node's first agent, or it will take over from another and get
	// kindTakeOver.
	kindFirst = "first"
	kindNext  = "next"
	// To two agents, each with one end of a connection.
	kindHandOver = "hand-over"
	kindTakeOver = "take-over"
	// kindOutcome ends an upgrade, for all agents. Text is why it has failed.
	kindOutcome = "outcome"
	// kindStop is SIGTERM, kindReload SIGUSR2. An agent may also get the signals themselves, from a terminal.
	kindStop   = "stop"
	kindReload = "reload"

	// From the current agent.
	kindUpgrade = "upgrade"
	// From a new agent, in this order. It repeats its latest message as a heartbeat. Text is what it still lacks to be
	// healthy.
	kindStarted  = "started"
	kindTookOver = "took-over"
	kindHealthy  = "healthy"
	// kindFailed is an agent's last message, with its error in Text.
	kindFailed = "failed"
)

type message struct {
	Kind    string   `json:"Kind"`
	Text    string   `json:"Text,omitempty"`
	Upgrade *Upgrade `json:"Upgrade,omitempty"`
	// Program and Log are those of Config, in the first message.
	Program string `json:"Program,omitempty"`
	Log     string `json:"Log,omitempty"`
}

const (
	// Heartbeat is how often an agent on trial reports.
	Heartbeat = 100 * time.Millisecond
	// silence is how long it may send no report before it counts as hanging.
	silence = 5 * time.Second
)
