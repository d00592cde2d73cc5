package control

import (
	"context"
	"errors"
	"io"
	"net/netip"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Cluster is the swarm as a manager sees and changes it. Its methods are safe for concurrent use.
type Cluster interface {
	// Store returns this manager's replica.
	Store() *state.Store
	// Propose commits a batch on all managers and returns when Store has applied it. It returns the errors of
	// state. state.ErrNotLeader means that nothing was changed; after any error that is not one of state, the
	// batch may or may not be applied.
	Propose(ctx context.Context, b state.Batch) (index uint64, err error)
	// Leader returns the leader's node ID and control address; both are empty if they are not known.
	Leader() (id, addr string)
	// IsLeader reports whether this manager leads and has caught up: Store has all that earlier leaders committed.
	IsLeader() bool
	// Verify returns nil if this manager still led after the call began. Store then shows all that was acknowledged
	// before it.
	Verify(ctx context.Context) error
	// Members returns the members of the raft group.
	Members() []state.Member
	// RemoveManager removes a manager from raft; the leader can do that. The others must keep a quorum.
	RemoveManager(ctx context.Context, nodeID string) error
	// Logs streams the log of a task from its node: the engine's own stream, with timestamps if requested, multiplexed
	// (Docker's 8-byte frames) unless tty is true. If the node is unreachable, it soon returns an error.
	Logs(
		ctx context.Context, nodeID, taskID string, o container.LogsOptions,
	) (stream io.ReadCloser, tty bool, err error)
	// Volumes lists or changes the volumes of a node's engine. If the node is unreachable, it soon returns an error.
	Volumes(ctx context.Context, nodeID string, req state.VolumeRequest) (state.VolumeAnswer, error)
}

// LocalNode is the node that the socket belongs to. Its methods are safe for concurrent use.
type LocalNode interface {
	// Status returns the node's present state.
	Status() Status
	// Cluster returns the swarm as this manager sees it; false unless the node is a manager whose store is open.
	Cluster() (Cluster, bool)
	// Assignments returns the last assignments that the node received; the zero value if there are none.
	Assignments() state.Assignments
	// Init creates a new swarm with req.Spec as it is, and returns this node's ID when the swarm is ready. It is called
	// only while the node is inactive, or on a manager with req.ForceNewCluster, which then continues alone with the
	// state that it has.
	Init(ctx context.Context, req swarm.InitRequest) (nodeID string, err error)
	// Join makes the node a member of a swarm. It is called only while the node is inactive.
	Join(ctx context.Context, req swarm.JoinRequest) error
	// Unlock unlocks a manager with the swarm's unlock key (SWMKEY-1-…). It returns when the manager is ready, or
	// earlier if that takes long.
	Unlock(ctx context.Context, key string) error
	// Leave ends the membership and all tasks of the node, within a time limit of its own. With force it does so even
	// if the node is a manager, the swarm cannot be informed, or the engine does not answer.
	Leave(ctx context.Context, force bool) error
	// Down stops the node and its tasks, and keeps its membership. It has a time limit of its own, and may stop the
	// server before it returns. ErrStillRunning means that the node stops although containers of its tasks still run,
	// and ErrUnsent that it stops although copies of its volumes lack the last writes.
	Down(ctx context.Context) error
}

// ErrStillRunning means that containers of the node's tasks could not be stopped.
var ErrStillRunning = errors.New("containers of this node's tasks may still run")

// ErrUnsent means that the final snapshot of a volume has not reached all of the volume's copies.
var ErrUnsent = errors.New("copies lack the last writes")

// Status is the state of a node as it sees itself.
type Status struct {
	State swarm.LocalNodeState
	// Error says why State is error or pending.
	Error    string
	NodeID   string
	NodeAddr string // address without port
	Hostname string
	// PublishAddr is the address on which the node opens published ports; the zero value means all addresses.
	PublishAddr netip.Addr
	// ListenAddr is the address on which a manager opens its control port, and the one for users.
	ListenAddr netip.Addr
	// Manager reports whether the node's certificate has the role of a manager.
	Manager bool
	// Drained reports whether the node has the availability drain, as far as it has heard.
	Drained bool
	// WaitsFor says what a node that is stopping or leaving waits for.
	WaitsFor string
	// Rejoining is true while a process that has just started rejoins its swarm.
	Rejoining bool
	// NoLeader is true while the node has no session with a leader.
	NoLeader bool
	// ProxyError is why the HTTP proxy makes no connection to a manager, while there is no leader.
	ProxyError string
	// Waiting describes the node's tasks that should run and do not, while there is no leader. It is for admins.
	Waiting []string
	// PortErrors has the published ports that the node cannot serve ("8080/tcp"), with the reasons.
	PortErrors map[string]string
	// Managers are the managers that this node knows.
	Managers []swarm.Peer
	// Raft is nil unless a manager runs on this node.
	Raft Raft
}
