package feature

import "github.com/containerd/errdefs"

// releases has the first release of each level. What a released level means never changes.
var releases = map[int]string{1: "0.1", 2: "0.2", 3: "0.3", 4: "0.4", 5: "0.5", 6: "0.6"}

var table []*Feature

// since adds a row to the table.
func since(level int, f Feature) *Feature {
	f.level = level
	table = append(table, &f)
	return &f
}

// Base is what every release supports.
var Base = since(1, Feature{name: "a swarm"})

// Level 2. From here on, managers also preserve stored fields that they do not know.
var (
	Users = since(2, Feature{
		name: "access for users", class: errdefs.ErrUnavailable,
		Routes: []string{"POST /meshswarm/access/create"},
	})
	// Older nodes would open the port at all their addresses.
	PublishAddrs = since(2, Feature{name: "a port at single addresses", Labels: []string{"meshswarm.publish."}})
	TmpfsOptions = since(2, Feature{name: "an option of a tmpfs, such as exec or uid,", class: errdefs.ErrUnavailable})
	LogDetails   = since(2, Feature{name: "sending the details of log lines"})
	// Older nodes would treat such a service like one that stays.
	RemovedServices = since(2, Feature{name: "reaching a removed service while its tasks stop"})
)

// Level 3.
var (
	Sites = since(3, Feature{
		name:        "serving sites",
		SiteOptions: []string{"http", "strip", "h2c", "log", "redirect", "auth", "cert", "key"},
		Settings:    []string{"meshswarm.web.http-port", "meshswarm.web.https-port", "meshswarm.web.trusted-proxies"},
	})
	Certificates = since(3, Feature{
		name: "ordering certificates", class: errdefs.ErrUnavailable,
		Settings: []string{
			"meshswarm.acme.directory", "meshswarm.acme.email", "meshswarm.acme.ca", "meshswarm.acme.eab",
		},
	})
	// An older leader would run the job at once.
	Schedules = since(3, Feature{name: "a schedule", Labels: []string{"meshswarm.schedule"}})
	Hooks     = since(3, Feature{
		name:   "a hook",
		Labels: []string{"meshswarm.pre_start", "meshswarm.post_start", "meshswarm.pre_stop"},
	})
	// Nodes convert the directories of their built-in engines for it, and cannot go back afterwards.
	NativeRuntime = since(3, Feature{
		name:   "the native runtime",
		Labels: []string{"meshswarm.runtime", "meshswarm.owner"},
	})
	SecretEnv     = since(3, Feature{name: "a secret as a variable", Labels: []string{"meshswarm.secrets.env"}})
	UpwardTargets = since(3, Feature{name: "a target with ..", instead: "write the file's path"})
	Webhooks      = since(3, Feature{name: "a webhook", Routes: []string{"POST /meshswarm/webhooks/create"}})
	Replication   = since(3, Feature{name: "replicating volumes", Labels: []string{"meshswarm.volumes.copies"}})
	VolumeMoves   = since(3, Feature{
		name: "moving a volume", class: errdefs.ErrConflict,
		Routes: []string{"POST /meshswarm/volumes/{name}/move"},
	})
	VolumeArchives = since(3, Feature{
		name:       "exporting and importing volumes",
		NodeRoutes: []string{"POST /meshswarm/nodes/{id}/export", "PUT /meshswarm/nodes/{id}/import"},
	})
	LostVolumes    = since(3, Feature{name: "remembering the volumes of a removed node"})
	UsedDuplicates = since(3, Feature{name: "remembering which duplicate of a volume is used"})
	IngressMoves   = since(3, Feature{
		name: "moving the ingress network", class: errdefs.ErrConflict,
		Routes: []string{"POST /meshswarm/ingress/move"},
	})
	NetworkProxy = since(3, Feature{
		name: "the proxy", instead: "use `meshswarm service port-forward`", class: errdefs.ErrConflict,
		Routes: []string{"GET /meshswarm/networks/{id}/resolve"},
	})
	// To an older leader, the networks of a task never change.
	Disconnects = since(3, Feature{name: "disconnecting a container from a network"})
	// An older leader would start the held task at once, beside the old one.
	PreparedUpdates = since(3, Feature{name: "preparing a task before the old one stops"})
	Enroll          = since(3, Feature{name: "adding a node over ssh"})
)

// Level 4.
var (
	StackHistory = since(4, Feature{
		name: "the history of stacks", class: errdefs.ErrNotImplemented,
		instead: "undo a service's last update with `meshswarm service rollback`",
		Routes:  []string{"GET /meshswarm/stacks/{name}/history", "POST /meshswarm/stacks/{name}/deploy"},
	})
	OneOffCommands = since(4, Feature{
		name: "a one-off command", instead: "use `meshswarm exec`", class: errdefs.ErrNotImplemented,
		Routes: []string{"POST /meshswarm/services/{id}/command"},
	})
	// Tasks have a readiness and former ports.
	Readiness        = since(4, Feature{name: "waiting until a task listens"})
	AutoOrder        = since(4, Feature{name: "the automatic order", Labels: []string{"meshswarm.update.order"}})
	Standby          = since(4, Feature{name: "handing over a site", SiteOptions: []string{"standby"}})
	StackHooks       = since(4, Feature{name: "waiting for all hooks of a stack"})
	HookTimeouts     = since(4, Feature{name: "storing the time limit of a hook"})
	RollbackCauses   = since(4, Feature{name: "storing the cause of a rollback"})
	UnreachableTasks = since(4, Feature{name: "keeping the tasks of a node that is down"})
	// Aliases, and the habits names and slow-start. Older programs ignore their labels, which does no harm.
	ComposeNames = since(4, Feature{name: "resolving names as Compose does"})
	ProjectFiles = since(4, Feature{
		name:       "sending the files of a project",
		NodeRoutes: []string{"POST /meshswarm/nodes/{id}/check"},
	})
	Swap = since(4, Feature{
		name:   "a swap limit or swappiness",
		Labels: []string{"meshswarm.memory.swap", "meshswarm.memory.swappiness"},
	})
	ProxyOptions = since(4, Feature{
		name:        "tuning a site's proxy",
		SiteOptions: []string{"tls", "sticky", "timeout", "compress", "hsts", "header", "request-header", "default"},
	})
	SiteAccess = since(4, Feature{
		name:        "limiting who may visit a site",
		SiteOptions: []string{"allow", "auth-url", "auth-header"},
	})
	Wildcards   = since(4, Feature{name: "a wildcard"})
	DNSProvider = since(4, Feature{
		name:     "a DNS provider",
		Settings: []string{"meshswarm.dns.provider"}, SiteOptions: []string{"dns"},
	})
	DomainChecks = since(4, Feature{name: "checking that a domain leads to the swarm"})
	DataPaths    = since(4, Feature{
		name:   "storing the nodes' disks and data paths",
		Labels: []string{"meshswarm.volumes.shared-binds"},
	})
	// The target of a failover also searches all places for the newest snapshot.
	FinalSnapshots   = since(4, Feature{name: "a final snapshot"})
	ForcedFailovers  = since(4, Feature{name: "a forced failover", class: errdefs.ErrConflict})
	SnapshotRequests = since(4, Feature{
		name: "taking, removing or restoring a snapshot on request", class: errdefs.ErrConflict,
		Routes: []string{
			"POST /meshswarm/volumes/{name}/snapshots", "DELETE /meshswarm/volumes/{name}/snapshots",
			"POST /meshswarm/volumes/{name}/restore",
		},
	})
	OffSiteRetention = since(4, Feature{
		name:   "a separate interval and retention for the off-site store",
		Labels: []string{"meshswarm.volumes.outside-every", "meshswarm.volumes.outside-keep"},
	})
	OffSiteBackups = since(4, Feature{
		name: "an off-site backup of the swarm", class: errdefs.ErrConflict,
		Routes: []string{"POST /meshswarm/backups"},
	})
	RemoteDoctor = since(4, Feature{
		name:       "checking another node's machine",
		NodeRoutes: []string{"GET /meshswarm/nodes/{id}/doctor"},
	})
	EnrollRestarts = since(4, Feature{name: "changing a node's flags over ssh"})
)

// Level 5.
var (
	LeaderDeploys = since(5, Feature{
		name: "a deploy by the leader", class: errdefs.ErrNotImplemented,
		Routes: []string{"POST /meshswarm/stacks/{name}/submit", "GET /meshswarm/stacks/{name}/progress"},
	})
	StoppedStacks = since(5, Feature{
		name: "stopping and starting a stack", class: errdefs.ErrNotImplemented,
		Routes: []string{"POST /meshswarm/stacks/{name}/stop", "POST /meshswarm/stacks/{name}/start"},
	})
	Probes        = since(5, Feature{name: "probing sites", Labels: []string{"meshswarm.update.probe"}})
	PeersAndBinds = since(5, Feature{
		name:   "waiting for peers and the sources of bind mounts",
		Labels: []string{"meshswarm-stack.habits=peers", "meshswarm-stack.habits=binds"},
	})
	DeployNumbers = since(5, Feature{name: "storing the deploy of a task"})
	// Users also record who has created them.
	Deployers  = since(5, Feature{name: "a user who is limited to stacks", class: errdefs.ErrUnavailable})
	KeptLogs   = since(5, Feature{name: "searching logs and requests"})
	Reasons    = since(5, Feature{name: "storing the reasons and marks of messages"})
	SiteLimits = since(5, Feature{name: "a fixed status or a body limit", SiteOptions: []string{"status", "max-body"}})
	// Older nodes would not require the header.
	ProxyProtocol = since(5, Feature{
		name:     "requiring the PROXY protocol",
		Settings: []string{"meshswarm.web.proxy-protocol-from"},
	})
	// An older leader would order for each host again, and would withdraw a wildcard that has no site.
	SharedWildcards = since(5, Feature{name: "using a wildcard's certificate for its hosts"})
	// Nodes report unchanged volumes, forks and conflicts, and accept large archives.
	Seeds = since(5, Feature{name: "a volume that starts with the files of a project"})
	// Replicas can share a volume, and kept unnamed volumes move with their tasks.
	DataRecords = since(5, Feature{
		name:   "recording where data lives",
		Labels: []string{"meshswarm.volumes.placement"},
	})
	AdaptiveSnapshots = since(5, Feature{name: "adapting snapshots to their cost"})
	WAL               = since(5, Feature{name: "replicating PostgreSQL's WAL"})
	PointInTime       = since(5, Feature{
		name: "a restore to a point in time", instead: "restore with --as NAME", class: errdefs.ErrConflict,
	})
	// Keepers report their restarts and the holder's stop. An older leader counts the wait for a failover into a
	// copy's age.
	HolderContacts = since(5, Feature{name: "measuring a copy's age at the holder's loss"})
	SavedForks     = since(5, Feature{name: "saving a fork in the final snapshot"})
	VolumeBackups  = since(5, Feature{name: "backing up volumes", class: errdefs.ErrConflict})
	BackupOptOut   = since(5, Feature{
		name:   "choosing which volumes are backed up",
		Labels: []string{"meshswarm.volumes.backup"},
	})
	// Older holders need the whole file that describes the off-site store, with the user's key.
	SetKeys = since(5, Feature{name: "a key for each volume set in the off-site store"})
)

// Level 6.
var (
	// Lists of ports are stored and sent as ranges. Without that, a service has room for about 5,000 ports.
	PortRanges = since(6, Feature{name: "a large range of ports", instead: "publish fewer ports"})
	SetAside   = since(6, Feature{name: "recording which objects are too large to be changed"})
	// The store keeps a deploy in parts. Without that, the command carries out a large deploy itself.
	LargeDeploys = since(6, Feature{name: "a deploy that exceeds a log entry"})
	// The history also records which notes a deploy has printed.
	StackDefaults = since(6, Feature{name: "recording the defaults of a stack"})
	// Older nodes would delete the untracked files that a checkout lacks.
	FileOrigins = since(6, Feature{name: "recording which of a project's files git tracks"})
	DiskSpace   = since(6, Feature{
		name:       "measuring and pruning a node's disk",
		NodeRoutes: []string{"GET /meshswarm/nodes/{id}/df", "POST /meshswarm/nodes/{id}/prune"},
	})
	// An older leader would refuse the deploys that use the object.
	Sharing = since(6, Feature{
		name: "sharing with deployers", instead: "deploy the stack once as an admin", class: errdefs.ErrNotImplemented,
		Routes: []string{
			"POST /meshswarm/networks/{id}/share", "POST /meshswarm/secrets/{id}/share",
			"POST /meshswarm/configs/{id}/share",
		},
	})
	ImageRecords = since(6, Feature{
		name: "recording the swarm's images", class: errdefs.ErrNotImplemented,
		Routes: []string{
			"POST /meshswarm/images/plan", "POST /meshswarm/images/{id}/tag", "POST /meshswarm/images/record",
		},
	})
	// An older leader would make backups without lists of images, and let those with lists expire.
	ImageBackups = since(6, Feature{name: "backing up images", class: errdefs.ErrConflict})
	// Nodes report who has created each volume, and delete one by its identity.
	StackVolumes = since(6, Feature{
		name: "removing a stack with its volumes", instead: "use `meshswarm volume rm`",
		class:  errdefs.ErrNotImplemented,
		Routes: []string{"GET /meshswarm/stacks/{name}/volumes", "POST /meshswarm/stacks/{name}/discard"},
	})
	RestoreGaps = since(6, Feature{name: "recording the times that cannot be restored"})
	LeaseEnds   = since(6, Feature{name: "recording until when a failover waits"})
	Confinement = since(6, Feature{name: "confining a deployer's stacks", class: errdefs.ErrUnavailable})
	// An older manager would refuse a renewed user's certificate.
	UserUpdates = since(6, Feature{
		name: "changing a user", instead: "remove the user, and add them again", class: errdefs.ErrNotImplemented,
		Routes: []string{"POST /meshswarm/access/{name}/update"},
	})
	// A set's passive volumes, and its last migration.
	VolumeUse = since(6, Feature{name: "recording how services use a set of volumes"})
	// The leader stores the schedule and the outcome, and nodes start databases for it.
	Rehearsals = since(6, Feature{
		name: "a rehearsal in the swarm", instead: "add --outside and --passphrase-file to --verify",
		class:  errdefs.ErrNotImplemented,
		Routes: []string{"POST /meshswarm/backups/verify", "POST /meshswarm/backups/schedule"},
	})
	// An older node would run the checks at the interval that Podman has, which is then a year.
	PodmanChecks = since(6, Feature{name: "stopping Podman's timers for health checks"})
	// An older node would start the service's program.
	FileTasks = since(6, Feature{
		name: "copying files while no task runs", instead: "use `meshswarm run`", class: errdefs.ErrNotImplemented,
		Routes: []string{"POST /meshswarm/services/{id}/files"},
	})
	// An older node would start the task without them. Nodes report devices among the sources of bind mounts.
	Devices = since(6, Feature{
		name: "a device or a GPU", Labels: []string{"meshswarm.devices", "meshswarm-stack.device-problems"},
	})
	// Without them, only the words of older releases are recognized in the error of a deploy.
	DeployReasons = since(6, Feature{name: "storing the marks of a deploy's error"})
	// An older node would allow every destination.
	Egress = since(6, Feature{name: "a list of allowed destinations", Labels: []string{"meshswarm.egress"}})
	// An older manager could not read the service's sites, and an older node would admit every request.
	SiteRates = since(6, Feature{name: "a rate limit", SiteOptions: []string{"rate"}})
	// Tasks pass it on to their logs. An older node would ignore it in a search.
	StackIDs = since(6, Feature{name: "telling a stack from a removed one with its name"})
	// An older node would ignore the request for context, and take color codes for text.
	LogContext = since(6, Feature{name: "showing the lines around a match"})
	// A node's assignments, the statuses of its tasks and the newest entries of Raft's log.
	Journals = since(6, Feature{name: "appending changes to a node's files"})
)
