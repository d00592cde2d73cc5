package reason

// Reason is what a program needs to know about a message. Most messages are for users alone, and have none.
type Reason struct {
	Code Code
	// ID is the task, snapshot or service that the message is about, and Port the port of a site. Each Code says
	// whether it has them.
	ID   string
	Port uint16
}

// Code names a reason. Its values are stored and sent, so they never change. Readers ignore those that they do not
// know.
type Code string

// The codes of a task's message.
const (
	// Unreachable is for a task that should run on a node that is down.
	Unreachable Code = "unreachable"
	// NotServing is for a task that has started, and does not listen or answer on the Port of a site yet.
	NotServing Code = "not-serving"
	// OtherPort is for a task that listens, but not where the clients of the Port arrive. If the task is running, the
	// API repeats it as an error.
	OtherPort Code = "other-port"
	// NotHealthyYet is for a task that has failed its health check, and gets more time.
	NotHealthyYet Code = "not-healthy-yet"
	// Queued is for a task that waits, for a bounded time, until its dependencies or other tasks of its node have
	// started.
	Queued Code = "queued"
	// RanOnce is for a task that has exited with code 0, and is not restarted because it is no server.
	RanOnce Code = "ran-once"
	// Step is for Swarm's words that say no more than the task's state.
	Step Code = "step"
)

// The codes of a task's error.
const (
	// AwaitsTakeOver is for a task of a restored swarm that does not start, because it could reach the outside.
	AwaitsTakeOver Code = "awaits-take-over"
	// Exited is for a program that has ended with an exit code other than 0, when no more is known.
	Exited Code = "exited"
	// Killed is like Exited, with a cause such as a lack of memory.
	Killed Code = "killed"
	// NeverHealthy is for a program that was stopped because it did not pass its health check once.
	NeverHealthy Code = "never-healthy"
	// ExitedEarly is for a server that has exited with code 0 before it had passed its health check.
	ExitedEarly Code = "exited-early"
	// KeepsCrashing is for a task that waits, because several before it have ended soon after their start.
	KeepsCrashing Code = "keeps-crashing"
	// Interrupted is for a task that has ended together with its machine or its engine.
	Interrupted Code = "interrupted"
	// PreStopFailed is for a task that was stopped although its pre_stop hook has failed.
	PreStopFailed Code = "pre-stop-failed"
	// VolumeVanished is for a task that waits on its node, because a volume with its data is gone.
	VolumeVanished Code = "volume-vanished"
	// SnapshotFailed is for a task of an update that waits, because the snapshot before that update has failed.
	SnapshotFailed Code = "snapshot-failed"
	// Severed is for a task that counts as stopped, and whose container is only cut off from its networks.
	Severed Code = "severed"
	// SiteUnserved is for a running task that does not serve the Port of a new or changed site.
	SiteUnserved Code = "site-unserved"
	// PortsStay is for a running task that keeps a site on its former port, because it does not serve the new Port.
	PortsStay Code = "ports-stay"
)

// The codes of an update's message, and of the cause of a rollback.
const (
	// HookRuns is for an update that waits for a pre_start hook.
	HookRuns Code = "hook-runs"
	// HookFailed is for an update that a pre_start hook has ended. ID is its task, unless it is another service's.
	HookFailed Code = "hook-failed"
	// TaskFailed is for an update that has failed because of the task with the ID.
	TaskFailed Code = "task-failed"
)

// The codes of a node's message.
const (
	// NoStart is for a node that has a session with the leader, and whose machine lets it start no container.
	NoStart Code = "no-start"
	// Cloned is for a node of which a clone has asked for a session.
	Cloned Code = "cloned"
	// SetAside is for a node that gets tasks, but is too large for what the leader would store about them.
	SetAside Code = "set-aside"
)

// The codes of snapshots that were taken out of turn.
const (
	// BeforeChange is for a snapshot before a service's new image or its pre_start hooks.
	BeforeChange Code = "before-change"
	// AfterHooks is for a snapshot after pre_start hooks, of a set whose WAL is not sent.
	AfterHooks Code = "after-hooks"
	// SnapshotSlow is for a request whose snapshot has not failed, but takes longer than a change waits.
	SnapshotSlow Code = "snapshot-slow"
	// BeforeRestore is for a snapshot of the files that the restore of the snapshot with the ID has replaced.
	BeforeRestore Code = "before-restore"
)

// OtherData is for a database whose WAL is not sent, because its set has other data.
const OtherData Code = "other-data"

// StoreReadOnly is for an upload that a restored swarm holds back until it has taken its off-site stores over.
const StoreReadOnly Code = "store-read-only"

// StoreReplaced is for an upload to an off-site store that a later generation of the swarm has claimed.
const StoreReplaced Code = "store-replaced"

// ForeignBackup is for an off-site store whose newest backup is from another swarm with the same ID.
const ForeignBackup Code = "foreign-backup"

// The codes of the API's errors.
const (
	// NetworkExists refuses a network whose name is taken.
	NetworkExists Code = "network-exists"
	// TakenByService refuses a site or a port that another service already has. ID is that service's name.
	TakenByService Code = "taken-by-service"
	// LogsOutOfReach is for logs on a node that does not answer. Docker's stream of logs carries only its text.
	LogsOutOfReach Code = "logs-out-of-reach"
)

// Note says why a start-first update has stopped a task first. It ends the update's message, whatever that says.
type Note string

// The notes. Their values are stored and sent.
const (
	NoteFileLocks  Note = "file-locks"
	NoteKeptVolume Note = "kept-volume"
	NoteInTheWay   Note = "in-the-way"
)

// The sentences of the notes. Stored messages end with them, so they never change.
const (
	WhyFileLocks = "tasks that write to a volume or folder in gVisor stop first, because its file locks do not " +
		"hold between tasks"
	WhyKeptVolume = "tasks that keep an unnamed volume stop first, so that it never has two writers"
	WhyInTheWay   = "a task stops first where it holds the host-mode port or the resources that the new one needs"
)

var noteTexts = map[Note]string{NoteFileLocks: WhyFileLocks, NoteKeptVolume: WhyKeptVolume, NoteInTheWay: WhyInTheWay}

// Text returns the note's sentence, or "" for an unknown note.
func (n Note) Text() string { return noteTexts[n] }
