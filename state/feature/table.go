package feature

// nextRelease is the first release with the features in the table.
const nextRelease = "0.7"

// table has a row for each feature of the unreleased level. A release raises state.Oldest, and its rows are deleted
// together with the branches that ask for them. A row that other code asks for is a variable.
var table = []*Feature{
	Generations,
	InPlaceBackups,
	UnnamedCopies,
	RotatedContents,
	InheritedHostnames,
	UpdateSnapshots,
	OneShots,
	InheritedGuards,
	ClosedMachines,
	Sleep,
	TaskCertificates,
	Reboots,
	Tools,
}

// InPlaceBackups are the backups of a machine's paths, and of volumes that each node has for itself.
var InPlaceBackups = &Feature{level: 7, name: "a backup of single mounts"}

// InheritedGuards are the guards that a path gets from the sites above it, and those of private domains. A route keeps
// its guards until its site has the option public.
var InheritedGuards = &Feature{
	level: 7, name: "a guard that paths inherit", SiteOptions: []string{"public"},
	instead: "leave it out, because sites have only their own guards until then",
}

// InheritedHostnames let a task with data have the host name of the task before it.
var InheritedHostnames = &Feature{level: 7, name: "a host name that outlasts its task"}

// RotatedContents lets the swarm remember the contents that rotations have replaced, after their versions are gone.
var RotatedContents = &Feature{level: 7, name: "a record of rotated secrets"}

// UnnamedCopies lets unnamed volumes join the volume sets of named ones, and so have copies and a failover.
var UnnamedCopies = &Feature{level: 7, name: "a copy of unnamed volumes", instead: "mount a named volume"}

// UpdateSnapshots stops an update whose snapshot has failed. Until then all updates go on, as with its label.
var UpdateSnapshots = &Feature{
	level: 7, name: "the choice to update without a snapshot",
	instead: "leave it out, because updates go on without one until then",
}

// OneShots are services without a restart policy that are not restarted after code 0, because they are no servers.
var OneShots = &Feature{
	level: 7, name: "a restart of servers only",
	instead: "write `restart: on-failure`",
}

// ClosedMachines keeps tasks from the ports of their own machines, unless their services name the machine.
var ClosedMachines = &Feature{level: 7, name: "closing a machine's ports to its tasks"}

// Sleep stops idle stacks, and makes clients wait while a stack starts.
var Sleep = &Feature{level: 7, name: "a stack that sleeps"}

// TaskCertificates are secrets that hold a certificate of the swarm.
var TaskCertificates = &Feature{level: 7, name: "a certificate for tasks"}

// Reboots drain a node without stopping the tasks that no other node can run.
var Reboots = &Feature{level: 7, name: "`node reboot`", instead: "reboot the machines one at a time"}

// Tools are one-off commands with another image, beside a task, or with further volumes.
var Tools = &Feature{level: 7, name: "a command with another image or volume"}

// Generations lets a swarm that was never restored write its backups under names that the last release takes for
// another swarm's. A restored swarm does so at any level, because its predecessor may return.
var Generations = &Feature{level: 7, name: "a new generation of backups"}

// Base is what every supported release has. It is no row of the table.
var Base = &Feature{name: "a swarm"}
