package state

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Kind names a table of the store, and with it the type of the objects in it.
type Kind string

// The kinds of objects in the store.
const (
	KindCluster  Kind = "cluster"
	KindNode     Kind = "node"
	KindService  Kind = "service"
	KindRevision Kind = "revision"
	KindTask     Kind = "task"
	KindNetwork  Kind = "network"
	KindSecret   Kind = "secret"
	KindConfig   Kind = "config"
	KindVolume   Kind = "volume"

	KindVolumeSet Kind = "volumeset"
)

// Object is anything the store keeps. Objects handed out by a View are shared and must not be changed: Clone first.
type Object interface {
	// Kind names the object's table.
	Kind() Kind
	// Key is the primary key in the table.
	Key() string
	// Head returns the header, which Apply maintains.
	Head() *Header
	// CloneObject returns a copy that the caller may change and propose.
	CloneObject() Object
}

// Header is what the store maintains on every object.
//
// Docker's clients send back Version.Index to prove that they saw the newest spec. It grows only when a user (or tool)
// changes the object's spec, so that an allocation or a heartbeat never makes a user's update fail with "update out of
// sequence". Modified grows with every change, and proposals are checked against it.
type Header struct {
	swarm.Meta
	// Modified is the raft index of the last change of any kind. 0 = not stored yet.
	Modified uint64 `json:"Modified,omitempty"`
	// Stored is the text that the object was read from, if it has fields that this program does not know (unknown.go).
	Stored json.RawMessage `json:"-"`
}

// Head implements Object.
func (h *Header) Head() *Header { return h }

// Cluster is the one object of the swarm as a whole. Its key is always ClusterKey.
type Cluster struct {
	ID string `json:"ID"`
	Header
	Spec swarm.Spec `json:"Spec"`
	// RootCert is the CA's certificate, PEM.
	RootCert []byte `json:"RootCert"`
	// RootKey is the CA's private key, PEM (PKCS#8). It never leaves the managers' encrypted storage.
	RootKey []byte `json:"RootKey"`
	// RootID identifies the CA: secrets.RootID of RootCert.
	RootID string `json:"RootID,omitempty"`
	// Rotation is set while the nodes move to another CA.
	Rotation   *RootRotation    `json:"Rotation,omitempty"`
	JoinTokens swarm.JoinTokens `json:"JoinTokens"`
	// UnlockKey (SWMKEY-1-…) seals the managers' keys on their disks; empty: they are not locked. LockVersion grows
	// with each change of it.
	UnlockKey       string         `json:"UnlockKey,omitempty"`
	LockVersion     uint64         `json:"LockVersion,omitempty"`
	DefaultAddrPool []netip.Prefix `json:"DefaultAddrPool"`
	// SubnetSize is the prefix length of subnets carved from DefaultAddrPool for IPv4 networks.
	SubnetSize   int    `json:"SubnetSize"`
	DataPathPort uint16 `json:"DataPathPort"`
	// MeshSubnet contains the nodes' own addresses inside the mesh. Tasks cannot reach it.
	MeshSubnet netip.Prefix `json:"MeshSubnet"`
	// Level is the newest level that all nodes support (level.go); 0 is the first.
	Level int `json:"Level,omitempty"`
	// RemovedNodes maps the IDs of removed nodes whose certificate is still valid to the end of that certificate. These
	// certificates are refused everywhere.
	RemovedNodes map[string]time.Time `json:"RemovedNodes,omitempty"`
	// LostVolumes are those that tasks had on nodes which were removed, the oldest first, at most MaxVolumes.
	LostVolumes []LostVolume `json:"LostVolumes,omitempty"`
	// KeptHostnames are those of places whose tasks were removed, the oldest first, at most MaxKeptHostnames.
	KeptHostnames []KeptHostname `json:"KeptHostnames,omitempty"`
	// Rotated is nil until a secret or config has been rotated.
	Rotated *Rotated `json:"Rotated,omitempty"`
	// Access is nil while the swarm has no users.
	Access *Access `json:"Access,omitempty"`
	// Webhooks are the receivers of notifications, at most MaxWebhooks.
	Webhooks []Webhook `json:"Webhooks,omitempty"`
	// SiteAuthority and ACMEAccount are nil until a site needs them.
	SiteAuthority *SiteAuthority `json:"SiteAuthority,omitempty"`
	ACMEAccount   *ACMEAccount   `json:"ACMEAccount,omitempty"`
	// OpenRoutes are the routes that would have lost clients when the swarm began to inherit guards and to close
	// private domains, sorted. Their sites stay as open as they were (sitespec.ServiceSite.Legacy). No route is added
	// later.
	OpenRoutes []string `json:"OpenRoutes,omitempty"`
	// Backups is nil unless the leader keeps backups in an off-site store.
	Backups *Backups `json:"Backups,omitempty"`
	// Records has the hosts with the option dns, by name.
	Records map[string]HostRecords `json:"Records,omitempty"`
	// Owners records the names that belong to the stacks of deployers.
	Owners []Owner `json:"Owners,omitempty"`
	// SetAside has the objects that are too large for a change that the leader wants to make, as "KIND/KEY". An entry
	// counts while the object's Header.Modified has this value.
	SetAside map[string]uint64 `json:"SetAside,omitempty"`
}

// RootRotation is the next CA. It signs all new certificates, and replaces the present CA when no node has a
// certificate of that one any more.
type RootRotation struct {
	// Cert, Key and ID are what RootCert, RootKey and RootID will be.
	Cert []byte `json:"Cert"`
	Key  []byte `json:"Key"`
	ID   string `json:"ID"`
	// Cross is a certificate for the key of Cert, signed by the present CA: with it, nodes that trust only the present
	// CA accept certificates of the new one.
	Cross []byte `json:"Cross"`
}

// Trusted lists the CAs (RootID) that nodes have to trust now.
func (c *Cluster) Trusted() []string {
	if c.Rotation != nil {
		return []string{c.RootID, c.Rotation.ID}
	}
	return []string{c.RootID}
}

// ClusterKey is the key of the only Cluster object.
const ClusterKey = "default"

// Node is a machine that runs tasks, and perhaps a manager.
type Node struct {
	ID string `json:"ID"`
	Header
	// Spec is what the user wants: labels, role, availability.
	Spec swarm.NodeSpec `json:"Spec"`
	// Role is the role in the node's certificates. The leader makes it follow Spec.Role: a demoted manager keeps its
	// role until it has left raft.
	Role swarm.NodeRole `json:"Role"`
	// Former is set when the node was a manager and may still have its state from then. It does not become one again
	// before it has presented a worker's certificate, which a node accepts only after it has removed that state.
	Former bool `json:"Former,omitempty"`
	// Description is what the node reported at its last session.
	Description swarm.NodeDescription `json:"Description"`
	Status      swarm.NodeStatus      `json:"Status"`
	// Reasons has the codes and private parts of the texts in Status.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// Down is when Status.State last became "down".
	Down time.Time `json:"Down,omitzero"`
	// Downs are the latest times at which the node failed (went silent without notice), oldest first, at most MaxDowns:
	// a flapping node gets new tasks only after a while.
	Downs []time.Time `json:"Downs,omitempty"`
	// Leaving makes the node's tasks run elsewhere, as if it was drained: it is about to stop with all of them, or has
	// given up on its engine. The node itself clears it.
	Leaving bool `json:"Leaving,omitempty"`
	// ControlAddr is host:port of the node's control port (managers only).
	ControlAddr string       `json:"ControlAddr,omitempty"`
	Mesh        MeshIdentity `json:"Mesh"`
	// HostPrefixes are the networks to which the host has routes; the allocator does not use them for overlays.
	HostPrefixes []netip.Prefix `json:"HostPrefixes,omitempty"`
	// MinPort is the lowest port that the node's agent may listen on (1 if it is privileged, otherwise usually 1024).
	MinPort uint16 `json:"MinPort,omitempty"`
	// PortErrors has the errors of published ports ("8080/tcp") that this node could not open. If they are very
	// many, one entry sums up the rest (state/portrange).
	PortErrors map[string]string `json:"PortErrors,omitempty"`
	// PortsElsewhere are the published ports with addresses that this node does not have (LabelPublish).
	PortsElsewhere []string `json:"PortsElsewhere,omitempty"`
	// Unreached are the IDs of nodes that are up, and to which this node has no path in the mesh. It is for display,
	// and the node repeats it in each session, so it needs no level.
	Unreached []string `json:"Unreached,omitempty"`
	// CertExpiry is the end of the node's current certificate.
	CertExpiry time.Time `json:"CertExpiry,omitzero"`
	// Issuer is the CA (Cluster.RootID) of the certificate that the node presented last; Trusts are the CAs that it
	// trusts.
	Issuer string   `json:"Issuer,omitempty"`
	Trusts []string `json:"Trusts,omitempty"`
	// Request is the digest of the certificate request with which the node joined: a repeated request creates no second
	// node.
	Request string `json:"Request,omitempty"`
	// Volumes are the volumes with data on the node's own disk that tasks of services used, or that were created for
	// them, as last reported by the node, by name.
	Volumes []Volume `json:"Volumes,omitempty"`
	// UsedDuplicates is read only by agent/migrate.
	UsedDuplicates []UsedDuplicate `json:"UsedCopies,omitempty"`
	// Claims say which services use the data here, sorted by CompareClaims. The leader writes them.
	Claims []Claim `json:"Records,omitempty"`
	// External names the Volumes that the stack which created them has later mounted as external, and so has given up.
	External []string `json:"External,omitempty"`
	// Discards are the volumes that the node has to delete.
	Discards []Discard `json:"Discards,omitempty"`
	// Paths are the other places where tasks have data on the node, at most MaxVolumes.
	Paths []DataPath `json:"Paths,omitempty"`
	Disk  Disk       `json:"Disk,omitzero"`
	// MachinePaths are the paths of the machine that the node's tasks use, or have used, for data, sorted by Path.
	MachinePaths []MachinePath `json:"MachinePaths,omitempty"`
	// BindSources has the node's answers for the paths of WatchedSources. A path is missing until the node has looked.
	BindSources map[string]BindSource `json:"BindSources,omitempty"`
}

// Name returns the node's hostname, or its ID if it has not reported one.
func (n *Node) Name() string { return cmp.Or(n.Description.Hostname, n.ID) }

// Answers reports whether the node has a session with the leader. Its state is then ready, or disconnected if its
// container engine does not answer.
func (n *Node) Answers() bool {
	return n != nil && (n.Status.State == swarm.NodeStateReady || n.Status.State == swarm.NodeStateDisconnected)
}

// MeshIdentity is how a node is reached in the mesh.
type MeshIdentity struct {
	// PublicKey is the WireGuard public key, base64.
	PublicKey string `json:"PublicKey,omitempty"`
	// NextKey is the public key to which the node is changing: until it has, its peers accept both. Only one node of
	// the swarm changes its key at a time.
	NextKey string `json:"NextKey,omitempty"`
	// Endpoint is the UDP ip:port that peers send to.
	Endpoint netip.AddrPort `json:"Endpoint,omitzero"`
	// Addr is the node's own address inside the mesh, which the allocator chose from Cluster.MeshSubnet.
	Addr netip.Addr `json:"Addr,omitzero"`
}

// Service is a set of identical tasks with a name and an endpoint.
type Service struct {
	ID string `json:"ID"`
	Header
	Spec         swarm.ServiceSpec  `json:"Spec"`
	PreviousSpec *swarm.ServiceSpec `json:"PreviousSpec,omitempty"`
	// PausedVersion is the SpecVersion whose update was paused because tasks failed, until that update is resumed and
	// completed.
	PausedVersion uint64 `json:"PausedVersion,omitempty"`
	// RollbackCause is why a completed rollback was begun, which Swarm's message in UpdateStatus does not say. It is
	// empty if a user asked for the rollback.
	RollbackCause string `json:"RollbackCause,omitempty"`
	// Reasons has the codes and private parts of the texts in UpdateStatus and RollbackCause.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// Deploy is the number of the stack's deploy that gave the service its spec. Any other update resets it to 0,
	// unless it only scales or restarts the service.
	Deploy int `json:"Deploy,omitempty"`
	// Stopped is when the service's stack was stopped. While it is set, the service has no tasks, and keeps its spec.
	Stopped time.Time `json:"Stopped,omitzero"`
	// Starting is set beside Stopped once the stack has been started again. The leader clears both when the service's
	// dependencies run.
	Starting bool `json:"Starting,omitempty"`
	// Sleep is zero unless the stack may sleep, or is being started.
	Sleep Sleep `json:"Sleep,omitzero"`
	// Confinement is that of the deployers of the service's stack, as of the last change of the service or of them.
	Confinement Confinement `json:"Confinement,omitzero"`
	// AllowsByPool is set if the option allow of the service's sites admits tasks only by subnets in the swarm's own
	// pools. A service from before that rule gets it with the next deploy that changes it, or its sites.
	AllowsByPool bool `json:"AllowsByPool,omitempty"`
	// GuardedPorts are behind a site's guard, or have been, and no site has opened them since. They are sorted.
	GuardedPorts []GuardedPort `json:"GuardedPorts,omitempty"`
	// Machine says whether its tasks reach the ports of their own machines.
	Machine MachineRule `json:"Machine,omitzero"`
	// SpecVersion numbers the versions of what the tasks follow: it grows by one whenever TaskSpecOf(Spec) or
	// Spec.EndpointSpec changes. The Revision with this number holds the task spec.
	SpecVersion uint64         `json:"SpecVersion"`
	Endpoint    swarm.Endpoint `json:"Endpoint"`
	// PendingDelete is set when the user removed the service and its tasks are still stopping. Such a service is not
	// visible in the API and accepts no new flows.
	PendingDelete bool                `json:"PendingDelete,omitempty"`
	UpdateStatus  *swarm.UpdateStatus `json:"UpdateStatus,omitempty"`
	// JobStatus is set for jobs: JobIteration grows with every update, LastExecution is when.
	JobStatus *swarm.JobStatus `json:"JobStatus,omitempty"`
	// Runs is the state of a job that runs on a schedule or on request.
	Runs Runs `json:"Runs,omitzero"`
	// PreStart is set until the hooks of the present spec have succeeded.
	PreStart *PreStart `json:"PreStart,omitempty"`
	// FormerPorts has, by SpecVersion, the ports of tasks that an update has yet to replace, or whose sites it has
	// yet to move to another port.
	FormerPorts map[uint64]FormerPorts `json:"FormerPorts,omitempty"`
	// Rebalance is set while replicas move to other nodes for a better spread.
	Rebalance *Rebalance `json:"Rebalance,omitempty"`
	// RegistryAuth is the credentials for pulling the service's image: Docker's X-Registry-Auth header, not encrypted.
	// Only nodes with a task of the service get it; the API never returns it. PreviousRegistryAuth belongs to
	// PreviousSpec.
	RegistryAuth         string `json:"RegistryAuth,omitempty"`
	PreviousRegistryAuth string `json:"PreviousRegistryAuth,omitempty"`
}

// Before returns the spec to which the service's next update would be rolled back, with its credentials. That is the
// current spec. If failed tasks have paused its update, or its hooks have not succeeded, it is the previous spec, which
// may be nil.
func (s *Service) Before() (spec *swarm.ServiceSpec, registryAuth string) {
	updatePaused := s.PausedVersion == s.SpecVersion && s.PreviousSpec != nil
	if s.PreStart != nil || updatePaused {
		return s.PreviousSpec, s.PreviousRegistryAuth
	}
	spec = &swarm.ServiceSpec{}
	*spec = s.Spec
	return spec, s.RegistryAuth
}

// Revision is one version of the part of a service's spec that its tasks follow. Tasks refer to it, so a million tasks
// share a few revisions. Key: RevisionKey(ServiceID, SpecVersion).
type Revision struct {
	ServiceID   string `json:"ServiceID"`
	SpecVersion uint64 `json:"SpecVersion"`
	Header
	Spec     swarm.TaskSpec      `json:"Spec"`
	Endpoint *swarm.EndpointSpec `json:"Endpoint,omitempty"`
}

// Task is one attempt to run one slot of a service on one node. It never moves: a replacement is a new task.
type Task struct {
	ID string `json:"ID"`
	Header
	// ServiceID is the task's own ID when it has no service (Single).
	ServiceID string `json:"ServiceID"`
	// ServiceName is kept because a task may outlive its service while it stops.
	ServiceName string `json:"ServiceName"`
	SpecVersion uint64 `json:"SpecVersion"`
	// Deploy is the number of the stack's deploy that brought the task's version, or 0.
	Deploy int `json:"Deploy,omitempty"`
	// StackID is Deploy.StackID of the service's stack.
	StackID string `json:"StackID,omitempty"`
	// Slot numbers the tasks of replicated services and jobs, from 1. It is 0 for tasks of global ones: such a task
	// belongs to its node, and has a NodeID from the start.
	Slot   int    `json:"Slot"`
	NodeID string `json:"NodeID,omitempty"`
	// Hostname is the host name that the task shares with the others of its place (hostname.go). It is empty for a task
	// that is named after its ID. A host name in the spec wins.
	Hostname string `json:"Hostname,omitempty"`
	// Iteration is the job's iteration that the task belongs to; 0 for services that are no jobs.
	Iteration uint64 `json:"Iteration,omitempty"`
	// Hook is set for the task of a pre_start hook. Its Slot is that of the replica whose volumes it uses, and its
	// place is HookPlace. Alone is only in stored tasks: it kept a hook apart from the file locks of 0.3.
	Hook  bool `json:"Hook,omitempty"`
	Alone bool `json:"Alone,omitempty"`
	// OneOff is set, with Hook, for a command that a user runs once. Attached is set when that command may start.
	OneOff   bool `json:"OneOff,omitempty"`
	Attached bool `json:"Attached,omitempty"`
	// Beside is set, with OneOff, for a tool from another image. It is the task whose network the tool shares.
	Beside string `json:"Beside,omitempty"`
	// Files is set, with OneOff, for a task through which `meshswarm cp` reaches the volumes of a slot. It runs no
	// program. Renewed is when its client last asked to keep it.
	Files   bool      `json:"Files,omitempty"`
	Renewed time.Time `json:"Renewed,omitzero"`
	// SharesKept is set for a pre_start hook that mounts the unnamed volumes which its slot keeps. OtherImage is set
	// with it if the hook's image is not the service's.
	SharesKept bool `json:"SharesKept,omitempty"`
	OtherImage bool `json:"OtherImage,omitempty"`
	// FormerImage is the image that last ran in the task's place, if an update other than a rollback brings a new one.
	FormerImage string `json:"FormerImage,omitempty"`
	// Timeout is how long a hook may take, whatever its service says later.
	Timeout time.Duration `json:"Timeout,omitempty"`
	// Readiness is nil for a task that runs as soon as it has started, and is healthy.
	Readiness *Readiness `json:"Readiness,omitempty"`
	// DesiredState only grows (Rank); Status.State only grows.
	DesiredState swarm.TaskState  `json:"DesiredState"`
	Status       swarm.TaskStatus `json:"Status"`
	// AppliedAt is when the leader received the newest Status, by the leader's clock.
	AppliedAt time.Time `json:"AppliedAt,omitzero"`
	// RunningAt is when the leader received the status "running", by the leader's clock.
	RunningAt time.Time    `json:"RunningAt,omitzero"`
	Networks  []Attachment `json:"Networks,omitempty"`
	// GenericResources are the node's resources that the scheduler assigned to this task.
	GenericResources []swarm.GenericResource `json:"GenericResources,omitempty"`
	// HostPorts are the numbers that the scheduler chose for the host-mode ports that are published without one, in the
	// order in which the revision lists these (Published).
	HostPorts []uint32 `json:"HostPorts,omitempty"`
	// LogDriver is the swarm's default at the time when the task got its node, for a spec that sets none.
	LogDriver *swarm.Driver `json:"LogDriver,omitempty"`
	// Volumes are the cluster volumes that the scheduler chose for the task's mounts.
	Volumes []VolumeUse `json:"Volumes,omitempty"`
	// Crashes counts the tasks directly before this one in the same place that ended by themselves soon after their
	// start.
	Crashes uint32 `json:"Crashes,omitempty"`
	// Served is set once this task, or one before it in its place, has been Observed to serve.
	Served bool `json:"Served,omitempty"`
	// Evicted is set when the leader ended the task because its node no longer meets the service's requirements: this
	// does not count as a restart attempt.
	Evicted bool `json:"Evicted,omitempty"`
	// Unreachable is set while the task has lost its place because its node went down, and has not been told to stop:
	// it gets the place back if the node returns before a replacement runs.
	Unreachable bool `json:"Unreachable,omitempty"`
	// Stopped is set when the leader ended the task because its stack was stopped. Its place gets a new task when the
	// stack starts, whatever the restart policy says.
	Stopped bool `json:"Stopped,omitempty"`
	// Reasons has the codes and private parts of the texts in Status.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// UnreachableMessage is the message with which the API lists a task that should run on a node that is down. Its state
// is "assigned" then, which is all that is known: Docker's clients accept no other words.
const UnreachableMessage = "unreachable"

// MaxDowns limits Node.Downs.
const MaxDowns = 8

// Place is the position of a task in its service: a numbered slot, or a node.
type Place struct {
	Slot   int
	NodeID string // "" when Slot is not 0
}

// Place returns the task's position in its service.
func (t *Task) Place() Place {
	if t.Hook {
		return HookPlace
	}
	return PlaceOf(t.Slot, t.NodeID)
}

// ShouldRun reports whether the task has its place, and has not been told to stop.
func (t *Task) ShouldRun() bool {
	return Rank(t.DesiredState) <= Rank(swarm.TaskStateComplete) && !t.Unreachable
}

// PlaceOf returns the place of a task with this slot and node.
func PlaceOf(slot int, nodeID string) Place {
	if slot != 0 {
		return Place{Slot: slot}
	}
	return Place{NodeID: nodeID}
}

// Attachment is a task's attachment to one network.
type Attachment struct {
	NetworkID string `json:"NetworkID"`
	// Addresses, one per address family, with the subnet's prefix length.
	Addresses []netip.Prefix `json:"Addresses"`
	Aliases   []string       `json:"Aliases,omitempty"`
}

// Secret is content that tasks get as a file. It is only in the managers' encrypted storage, and in the memory of nodes
// that run a task which was granted it. Its content never changes.
type Secret struct {
	ID string `json:"ID"`
	Header
	Spec swarm.SecretSpec `json:"Spec"`
	Lineage
}

// Config is content that tasks get as a file, and that users may read. Its content never changes.
type Config struct {
	ID string `json:"ID"`
	Header
	Spec swarm.ConfigSpec `json:"Spec"`
	Lineage
}

// Lineage links a secret or config to the one that has taken over its name, or from which it took the name
// (sched/DESIGN.md, rotation).
type Lineage struct {
	// Successor is the ID of the object that has the name now. This one is deleted when no service needs it.
	Successor string `json:"Successor,omitempty"`
	// Name is the name that this one had; services still refer to it by that name.
	Name string `json:"Name,omitempty"`
	// Rotation is set while services move to this object.
	Rotation *Rotation `json:"Rotation,omitempty"`
}

// Rotation is an update of all services that use a secret or config to its next version.
type Rotation struct {
	// From is the ID of the version before.
	From string `json:"From"`
	// Services are the IDs of those that were updated.
	Services []string `json:"Services,omitempty"`
}

// Content is what secrets and configs have in common.
type Content interface {
	Object
	// Annotations are the name and the labels.
	Annotations() *swarm.Annotations
	// Line is the object's lineage.
	Line() *Lineage
}

// Network is an overlay network of the swarm.
type Network struct {
	ID string `json:"ID"`
	Header
	Spec swarm.NetworkSpec `json:"Spec"`
	// IPAM is what the allocator decided: at least one config per address family, Subnet and Gateway always set. It is
	// nil until the network is allocated.
	IPAM *swarm.IPAMOptions `json:"IPAM,omitempty"`
	// Reserved are addresses that no task or service gets (--aux-address), by the names that the user chose.
	Reserved map[string]netip.Addr `json:"Reserved,omitempty"`
	// PendingDelete: removed by the user, but a task still uses the network.
	PendingDelete bool `json:"PendingDelete,omitempty"`
}
