package feature

// nextRelease is the first release with the features in the table.
const nextRelease = "0.8"

// table has a row for each feature of the unreleased level. A release raises state.Oldest, and its rows are deleted
// together with the branches that ask for them. A row that other code asks for is a variable.
var table = []*Feature{
	AllPaths,
	CheckoutFiles,
	FixedAddresses,
	GuardedPorts,
	LastingClaims,
	PassiveSites,
	SleepMemory,
	StackInputs,
	StoreLosses,
	UnnamedInUpdates,
	WaitingSiblings,
	WaysBack,
}

// AllPaths makes every path of the machine that tasks write to their data. The last release would upload such a path
// whatever its size, if a node reported it.
var AllPaths = &Feature{Since: 8, name: "the backup of all writable paths"}

// CheckoutFiles has three parts: a stack's record says what its project paths have become, nodes deliver the edits of
// ignored files beside a task's, and they spare a database that a task has changed through its journal.
var CheckoutFiles = &Feature{Since: 8, name: "the record of a project's paths"}

// FixedAddresses are the virtual IPs that a service chooses itself.
var FixedAddresses = &Feature{Since: 8, name: "a fixed address"}

// GuardedPorts has two parts: a service remembers its guarded ports, and publishing one needs an address. The label of
// such a port may then name all addresses.
var GuardedPorts = &Feature{Since: 8, name: "the explicit address 0.0.0.0", instead: "leave it out"}

// LastingClaims is reached once no leader can come that forgets claims with the history of tasks. Until then, each new
// leader writes the missing ones.
var LastingClaims = &Feature{Since: 8, name: "a claim that outlasts its tasks"}

// SleepMemory is the record of what a sleeping service has used, and of the node that has room for it.
var SleepMemory = &Feature{Since: 8, name: "the record of a sleeping stack's memory"}

// PassiveSites answer monitors without waking their stack.
var PassiveSites = &Feature{Since: 8, name: "a passive site", SiteOptions: []string{"passive"}}

// StackInputs is the record of the files, the variables and the Git commit that a stack is deployed from.
var StackInputs = &Feature{Since: 8, name: "the record of a stack's files"}

// StoreLosses is the record that an off-site store has lost data, or that a volume has failed its rehearsal.
var StoreLosses = &Feature{Since: 8, name: "the record of what an off-site store has lost"}

// UnnamedInUpdates has two parts: pre_start hooks share their slot's unnamed volumes, and nodes refuse a new image
// whose files a written one would hide.
var UnnamedInUpdates = &Feature{Since: 8, name: "a hook with unnamed volumes"}

// WaitingSiblings lets a service's clients in before the rest of its stack runs, because the nodes make its own
// connections wait instead.
var WaitingSiblings = &Feature{Since: 8, name: "a connection that waits for its own stack"}

// WaysBack is what a deploy records for undos and rollbacks: the swarm's level, and the project's own mounts.
var WaysBack = &Feature{Since: 8, name: "the record of the mounts with code"}

// Base is what every supported release has. It is no row of the table.
var Base = &Feature{name: "a swarm"}
