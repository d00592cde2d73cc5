package api

import (
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Stats is the response of GET /meshswarm/stats: what the swarm uses and sends now, as the manager that answers has
// last measured it. Rates are averages over the last interval. No list is null.
type Stats struct {
	// Time is when the manager has last asked the nodes; zero before the first time.
	Time time.Time `json:"Time"`
	// Interval is the time between two measurements, in seconds. Asking more often brings nothing new.
	Interval float64 `json:"Interval"`
	// Nodes and Services have all of the swarm, in the order of their IDs.
	Nodes    []NodeStats    `json:"Nodes"`
	Services []ServiceStats `json:"Services"`
	// Traffic has the pairs of services that have exchanged data within the last minutes, so its rates may be 0.
	Traffic []Traffic `json:"Traffic"`
	// Sites has all sites, in the order of their routes. ClosedWebPorts are their ports that nodes cannot open.
	Sites          []SiteStats  `json:"Sites,omitempty"`
	ClosedWebPorts []ClosedPort `json:"ClosedWebPorts,omitempty"`
	// Volumes are those on the nodes' own disks that services mount, as the nodes have last reported them.
	Volumes []state.ServiceVolume `json:"Volumes,omitempty"`
	// VolumeSets are the volumes that have copies or are moving.
	VolumeSets []*state.VolumeSet `json:"VolumeSets,omitempty"`
	// LostVolumes are the volumes and directories of removed nodes for which tasks would wait.
	LostVolumes []state.LostVolume `json:"LostVolumes,omitempty"`
	// StopFirst has the IDs of the services with the automatic update order whose next update stops a task first,
	// because a volume of that task has data, or may get some when the task stops.
	StopFirst []string `json:"StopFirst,omitempty"`
	// Paths are where services have files on nodes, apart from named volumes.
	Paths []state.NodePath `json:"Paths,omitempty"`
	// Rollbacks has the causes of the automatic rollbacks after which a service has not been updated, by its ID.
	Rollbacks map[string]string `json:"Rollbacks,omitempty"`
	// Reasons belongs to the texts of Rollbacks.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// FailedDeploys is absent unless the last deploy of a stack has failed.
	FailedDeploys []FailedDeploy `json:"FailedDeploys,omitempty"`
	// OlderDefaults has, by stack, the names of today's defaults that the stack lacks.
	OlderDefaults map[string][]string `json:"OlderDefaults,omitempty"`
	// Sleepers has the stacks with an idle time, by name.
	Sleepers map[string]Sleeper `json:"Sleepers,omitempty"`
	// FailingDisks has the errors of the nodes that cannot write beside their volumes, by the nodes' IDs.
	FailingDisks map[string]string `json:"FailingDisks,omitempty"`
	// Backups is absent unless the leader keeps backups of the swarm in an off-site store.
	Backups *state.BackupStatus `json:"Backups,omitempty"`
	// Restored is the time in state.LabelRestored. While it is set, the swarm only reads its off-site stores, and no
	// node of its backup has returned. StoresWritable is set without that label.
	Restored       time.Time `json:"Restored,omitzero"`
	StoresWritable bool      `json:"StoresWritable,omitempty"`
	// OnHold is state.Cluster.IsOnHold.
	OnHold bool `json:"OnHold,omitempty"`
	// Verification is absent until a recovery from those backups is rehearsed, or scheduled to be.
	Verification state.Verification `json:"Verification,omitzero"`
	// LostChanges is absent unless a repair has dropped changes, and no user has dismissed that.
	LostChanges *LostChanges `json:"LostChanges,omitempty"`
	// BackupGaps is what a recovery would lack. It is absent if the swarm has no off-site backups at all.
	BackupGaps []state.BackupGap `json:"BackupGaps,omitempty"`
	// Overlaps are the subnets of the swarm that nodes also have routes to.
	Overlaps []Overlap `json:"Overlaps,omitempty"`
	// MetricsAddr is where this manager should serve the swarm's metrics, and MetricsError why it cannot. Both are
	// empty if it was not asked to.
	MetricsAddr  string `json:"MetricsAddr,omitempty"`
	MetricsError string `json:"MetricsError,omitempty"`
	// ExpiringUsers is absent unless the access of users ends soon.
	ExpiringUsers []ExpiringUser `json:"ExpiringUsers,omitempty"`
	// Discards is absent unless nodes have yet to delete the volumes of removed stacks.
	Discards []NodeDiscard `json:"Discards,omitempty"`
	// Webhooks are the receivers of notifications.
	Webhooks []Webhook `json:"Webhooks,omitempty"`
	// LoneImages is absent unless images of services lack their second node.
	LoneImages []LoneImage `json:"LoneImages,omitempty"`
	// RefusedLogins is absent unless registries refuse the logins of services.
	RefusedLogins []RefusedLogin `json:"RefusedLogins,omitempty"`
	// TroubledSites has a site of each host whose certificate is not ready.
	TroubledSites []Site `json:"TroubledSites,omitempty"`
	// OpenSites are the sites with an OpenProblem.
	OpenSites []Site `json:"OpenSites,omitempty"`
	// OpenPorts are the published ports that bypass a site's guard.
	OpenPorts []OpenPort `json:"OpenPorts,omitempty"`
	// TroubledRecords has the hosts whose address records have a problem, or have lost their site.
	TroubledRecords map[string]state.HostRecords `json:"TroubledRecords,omitempty"`
}

// OpenPort is a published port without an address whose target is guarded.
type OpenPort struct {
	ServiceID string `json:"ServiceID"`
	Service   string `json:"Service"`
	// Problem names the port and the remedy. It continues a sentence that begins with the service.
	Problem string `json:"Problem"`
}

// LoneImage is an image of a service that only one node has, and no registry.
type LoneImage struct {
	Image  string `json:"Image"`
	NodeID string `json:"NodeID"`
	// Error is why the transfer to a second node has failed; empty while it runs.
	Error string `json:"Error,omitempty"`
	// Reasons belongs to Error.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// RefusedLogin is a service whose login a registry no longer accepts.
type RefusedLogin struct {
	ServiceID string `json:"ServiceID"`
	Error     string `json:"Error,omitempty"`
}

// AnnotationUnchecked marks an answer to GET /distribution/NAME/json that describes a manager's image in place of the
// registry's. It is in the descriptor, and its value is why the registry did not describe the image. If no image can
// substitute, the status is 409.
const AnnotationUnchecked = "meshswarm.unchecked"

// Usage is what a task uses, or several together.
type Usage struct {
	// CPU is the number of cores in use.
	CPU float64 `json:"CPU"`
	// Memory is in bytes, without the cache that the kernel can drop.
	Memory uint64 `json:"Memory"`
	// DiskRead and DiskWrite are bytes per second.
	DiskRead  float64 `json:"DiskRead"`
	DiskWrite float64 `json:"DiskWrite"`
	// BytesIn and BytesOut are bytes of IP packets per second, in all networks and with the outside.
	BytesIn  float64 `json:"BytesIn"`
	BytesOut float64 `json:"BytesOut"`
	TCPStats
}

// TCPStats describes TCP connections: those between a pair, or those to a service or task.
type TCPStats struct {
	// Connections are new connections per second, including the refused ones, which Refusals counts.
	Connections float64 `json:"Connections"`
	Refusals    float64 `json:"Refusals"`
	// Retransmissions are packets per second that were sent again.
	Retransmissions float64 `json:"Retransmissions"`
	// RTT is the round trip of the latest handshakes, in seconds; 0 if none was seen. For a task and for the tasks of a
	// node it is that of the connections which they have opened.
	RTT float64 `json:"RTT"`
}

// The paths from one node to another in the mesh.
const (
	DirectPath  = "direct"
	RelayedPath = "relayed"
	NoPath      = "none"
)

// NodeStats describes a node.
type NodeStats struct {
	ID string `json:"ID"`
	// Reporting is false for a node that is down or does not answer. The rest is zero then.
	Reporting bool `json:"Reporting"`
	// CPU is the number of cores in use on the whole machine, of Cores.
	CPU   float64 `json:"CPU"`
	Cores int     `json:"Cores"`
	// Memory is what the whole machine uses, of MemoryTotal. DiskFree is the room for the node's data. All are bytes.
	Memory      uint64 `json:"Memory"`
	MemoryTotal uint64 `json:"MemoryTotal"`
	DiskFree    uint64 `json:"DiskFree"`
	// Disks are the file system with the node's data, and the one with its engine's if that is another.
	Disks []Disk `json:"Disks,omitempty"`
	// EngineError says why the container engine does not answer; it is empty while it does.
	EngineError string `json:"EngineError,omitempty"`
	// ClockAhead is by how many seconds the node's clock is ahead of this manager's, or behind it if negative. It is
	// absent while they differ by less than two minutes.
	ClockAhead float64 `json:"ClockAhead,omitempty"`
	// LogsNotKept is LogsDiskFull or LogsWriteFailed while the node cannot keep logs.
	LogsNotKept string `json:"LogsNotKept,omitempty"`
	// NoBoot is set if `node add` has found nothing on the machine that can start the node at boot.
	NoBoot bool `json:"NoBoot,omitempty"`
	// ShutdownRisk is ShutdownUnordered or ShutdownHasty if the node may not stop in order when its machine shuts down.
	ShutdownRisk string `json:"ShutdownRisk,omitempty"`
	// StopSeconds is how long systemd then waits for the node and its tasks; absent for no limit.
	StopSeconds float64 `json:"StopSeconds,omitempty"`
	// RefusedBalancer is the address of a load balancer that has connected in the last minute without the required
	// header of the PROXY protocol.
	RefusedBalancer string `json:"RefusedBalancer,omitempty"`
	// TrafficBudget is the memory that the node may use for traffic, and how much of it is in use.
	TrafficBudget TrafficBudget `json:"TrafficBudget,omitzero"`
	// Pace is absent for a worker that keeps up.
	Pace Pace `json:"Pace,omitzero"`
	// Shortages is absent unless the node refuses or drops traffic for lack of room.
	Shortages []Shortage `json:"Shortages,omitempty"`
	// MachinePorts are the ports of the node's machine that tasks have asked for without an entry.
	MachinePorts []MachinePort `json:"MachinePorts,omitempty"`
	// Tasks is the sum of the node's tasks.
	Tasks Usage `json:"Tasks"`
	// Ways has the path to each other node, by its ID. In a swarm of more than 100 nodes it has only paths that are not
	// direct, at most 100.
	Ways map[string]string `json:"Ways"`
}

// TrafficBudget describes the memory that a node allows for connections, requests and their buffers.
type TrafficBudget struct {
	// Size and Used are bytes.
	Size uint64 `json:"Size"`
	Used uint64 `json:"Used"`
	// Refusals counts how often the budget has refused memory since the node started. Refusing is set for a minute
	// after each refusal.
	Refusals uint64 `json:"Refusals"`
	Refusing bool   `json:"Refusing,omitempty"`
}

// Shortage says that a node has refused traffic of a service within the last minute, or keeps dropping some.
type Shortage struct {
	// Service is an ID. It is empty for traffic whose service is not known.
	Service string `json:"Service,omitempty"`
	// Cause is "memory", "files", "client", "udp-flows", "udp-burst", "attempts" or "ports".
	Cause string `json:"Cause"`
	// Destination is the last address and port for which the node had no source port. Viewers do not see it.
	Destination string `json:"Destination,omitempty"`
	// Count is the number of refusals or drops since the shortage began.
	Count uint64 `json:"Count"`
}

// Disk describes a file system.
type Disk struct {
	// Path is a directory on it.
	Path string `json:"Path"`
	// Free and Size are bytes, without those that only root may use.
	Free uint64 `json:"Free"`
	Size uint64 `json:"Size"`
	// Inodes is 0 if their number has no limit.
	FreeInodes uint64 `json:"FreeInodes"`
	Inodes     uint64 `json:"Inodes"`
	ReadOnly   bool   `json:"ReadOnly,omitempty"`
}

// ServiceStats describes a service: the sum of its tasks, and the connections of its clients.
type ServiceStats struct {
	ID string `json:"ID"`
	Usage
	// Restarts is how many of its tasks have failed, or ended although they should run, within the last hour.
	Restarts int `json:"Restarts"`
}

// Traffic describes what the tasks of one service, the clients, exchange with those of another.
type Traffic struct {
	// From and To are IDs of services. From is empty for the clients of published ports.
	From string `json:"From"`
	To   string `json:"To"`
	// Sent and Received are bytes of TCP and UDP data per second, as the clients see them.
	Sent     float64 `json:"Sent"`
	Received float64 `json:"Received"`
	TCPStats
}

// TaskStats describes a task that runs on a node that reports.
type TaskStats struct {
	ID     string `json:"ID"`
	NodeID string `json:"NodeID"`
	// Slot is 0 for the task of a global service.
	Slot int `json:"Slot"`
	Usage
}

// ServiceHistory is the response of GET /meshswarm/stats/services/{id}.
type ServiceHistory struct {
	Now     ServiceStats `json:"Now"`
	Tasks   []TaskStats  `json:"Tasks"`
	History History      `json:"History"`
}

// NodeHistory is the response of GET /meshswarm/stats/nodes/{id}. CPU and Memory in its History are the machine's, the
// other columns those of the node's tasks.
type NodeHistory struct {
	Now     NodeStats   `json:"Now"`
	Tasks   []TaskStats `json:"Tasks"`
	History History     `json:"History"`
}

// History has the last hours in columns of equal length, the oldest row first. The units are those of Usage. Older rows
// are averages over longer times, and a time without a measurement has no row.
type History struct {
	// Times are seconds since 1970.
	Times           []int64   `json:"Times"`
	CPU             []float32 `json:"CPU"`
	Memory          []float32 `json:"Memory"`
	DiskRead        []float32 `json:"DiskRead"`
	DiskWrite       []float32 `json:"DiskWrite"`
	BytesIn         []float32 `json:"BytesIn"`
	BytesOut        []float32 `json:"BytesOut"`
	Connections     []float32 `json:"Connections"`
	Refusals        []float32 `json:"Refusals"`
	Retransmissions []float32 `json:"Retransmissions"`
	RTT             []float32 `json:"RTT"`
	// Restarts are those since the row before.
	Restarts []float32 `json:"Restarts"`
}

// The values of NodeStats.ShutdownRisk.
const (
	// ShutdownUnordered means that systemd would not wait for the node before it stops the network, as under cron.
	ShutdownUnordered = "unordered"
	// ShutdownHasty means that systemd would soon kill the node.
	ShutdownHasty = "hasty"
)
