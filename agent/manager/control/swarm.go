package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	initTimeout = 60 * time.Second
	// dockerHeartbeat is what the docker command sends if the user has not set a period. A new swarm then gets its own
	// default, which detects dead nodes sooner. In an update, 5 s means 5 s.
	dockerHeartbeat = 5 * time.Second
	// minCertExpiry is Swarm's.
	minCertExpiry = time.Hour
)

// Init implements swarm.Backend.
func (b *Backend) Init(req swarm.InitRequest) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), initTimeout)
	defer cancel()
	if st := b.Node.Status(); st.State != swarm.LocalNodeStateInactive {
		if !req.ForceNewCluster || !st.Manager {
			return "", apierr.Unavailable(textSwarmExists)
		}
		id, err := b.Node.Init(ctx, req)
		if cerrdefs.IsConflict(err) { // the user has to confirm a loss
			return "", err
		}
		if err != nil {
			return "", apierr.Unavailable("%v", err)
		}
		return id, nil
	}
	ca := req.Spec.CAConfig
	if ca.SigningCACert == "" && ca.SigningCAKey != "" {
		return "", apierr.Invalid(textKeyAlone)
	}
	if req.AutoLockManagers {
		req.Spec.EncryptionConfig.AutoLockManagers = true
	}
	if req.Spec.Dispatcher.HeartbeatPeriod == dockerHeartbeat {
		req.Spec.Dispatcher.HeartbeatPeriod = 0
	}
	spec, err := mergeSpec(b.NewSpec(), req.Spec)
	if err != nil {
		return "", err
	}
	spec.CAConfig.ExternalCAs, spec.CAConfig.ForceRotate = ca.ExternalCAs, ca.ForceRotate
	spec.CAConfig.SigningCACert, spec.CAConfig.SigningCAKey = ca.SigningCACert, ca.SigningCAKey
	req.Spec = spec
	return b.Node.Init(ctx, req)
}

// Join implements swarm.Backend.
func (b *Backend) Join(req swarm.JoinRequest) error {
	if b.Node.Status().State != swarm.LocalNodeStateInactive {
		return apierr.Unavailable(textSwarmExists)
	}
	if len(req.RemoteAddrs) == 0 || req.RemoteAddrs[0] == "" {
		return apierr.Invalid("at least 1 RemoteAddr is required to join")
	}
	if req.JoinToken == "" {
		return apierr.Invalid("join token is necessary: ask a manager with `swarm join-token worker`")
	}
	ctx, cancel := context.WithTimeout(context.Background(), initTimeout)
	defer cancel()
	return b.Node.Join(ctx, req)
}

// Leave implements swarm.Backend.
func (b *Backend) Leave(ctx context.Context, force bool) error {
	st := b.Node.Status()
	if st.State == swarm.LocalNodeStateInactive {
		return apierr.Unavailable(textNoSwarm)
	}
	if st.State == swarm.LocalNodeStateLocked && !force {
		return apierr.Unavailable(textLeaveLocked)
	}
	if st.Manager && !force {
		return apierr.Unavailable("%s", b.leavingManager(st.NodeID))
	}
	return b.Node.Leave(context.WithoutCancel(ctx), force)
}

// leavingManager returns Docker's warning about what the swarm would lose.
func (b *Backend) leavingManager(nodeID string) string {
	c, ok := b.Node.Cluster()
	if !ok {
		return textLeavingManager + "Doing so may lose the consensus of your cluster. " + textOnlyWayToRestore
	}
	reachable, total, self := 0, 0, false
	v := c.Store().View()
	for _, m := range c.Members() {
		total++
		if m.ID == nodeID {
			self = true
		}
		if m.ID == nodeID || memberReachable(c, v, m.ID) {
			reachable++
		}
	}
	switch {
	case self && total == 1:
		return textLeavingManager + textLastManager
	case self && reachable-2 <= total-reachable: // no quorum among the rest
		return textLeavingManager + fmt.Sprintf("Removing this node leaves %v managers out of %v. Without a Raft "+
			"quorum your swarm will be inaccessible. ", reachable-1, total) + textOnlyWayToRestore
	}
	return textLeavingManager + textOnlyWayToRestore
}

// Inspect implements swarm.Backend.
func (b *Backend) Inspect() (swarm.Swarm, error) {
	_, v, err := b.View()
	if err != nil {
		return swarm.Swarm{}, err
	}
	c := v.Cluster()
	if c == nil {
		return swarm.Swarm{}, ErrPreparing
	}
	return swarm.Swarm{ClusterInfo: clusterInfo(c), JoinTokens: c.JoinTokens}, nil
}

func clusterInfo(c *state.Cluster) swarm.ClusterInfo {
	info := swarm.ClusterInfo{
		ID: c.ID, Meta: c.Meta, Spec: c.Spec,
		SubnetSize:   uint32(c.SubnetSize),
		DataPathPort: uint32(c.DataPathPort),
		TLSInfo:      clusterTLS(c), RootRotationInProgress: c.Rotation != nil,
	}
	info.Spec.Labels = validate.Labels(c.Spec.Labels)
	info.Spec.CAConfig.SigningCACert, info.Spec.CAConfig.SigningCAKey = "", ""
	for _, p := range c.DefaultAddrPool {
		info.DefaultAddrPool = append(info.DefaultAddrPool, p.String())
	}
	return info
}

// Update implements swarm.Backend.
func (b *Backend) Update(version uint64, spec swarm.Spec, flags swarm.UpdateFlags) error {
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old := v.Cluster()
		if old == nil {
			return nil, ErrPreparing
		}
		if old.Version.Index != version {
			return nil, outOfSequence()
		}
		c := old.Clone()
		var err error
		if c.Spec, err = mergeSpec(old.Spec, spec); err != nil {
			return nil, err
		}
		keepGeneration(old, c, b.Now())
		if err := validate.SwarmFeatures(v, c.Spec.Labels); err != nil {
			return nil, err
		}
		if err := checkWebSettings(v, c.Spec.Labels); err != nil {
			return nil, err
		}
		if err := checkDefaultLogDriver(v, old.Spec.TaskDefaults.LogDriver, c.Spec.TaskDefaults.LogDriver); err != nil {
			return nil, err
		}
		if err := checkACME(v, c.Spec.Labels); err != nil {
			return nil, err
		}
		if err := checkDNSProvider(v, c.Spec.Labels); err != nil {
			return nil, err
		}
		if err := b.rotate(c, flags); err != nil {
			return nil, err
		}
		if err := b.changeCA(c, spec.CAConfig); err != nil {
			return nil, err
		}
		if err := b.lock(c, flags.RotateManagerUnlockKey); err != nil {
			return nil, err
		}
		return []state.Op{specUpdateOp(c)}, nil
	})
}

func (b *Backend) rotate(c *state.Cluster, flags swarm.UpdateFlags) error {
	if !flags.RotateWorkerToken && !flags.RotateManagerToken {
		return nil
	}
	if b.NewToken == nil {
		return errors.New("rotate join token: this node cannot make tokens")
	}
	for _, t := range []struct {
		rotate bool
		token  *string
	}{{flags.RotateWorkerToken, &c.JoinTokens.Worker}, {flags.RotateManagerToken, &c.JoinTokens.Manager}} {
		if !t.rotate {
			continue
		}
		token, err := b.NewToken(c.RootCert)
		if err != nil {
			return fmt.Errorf("rotate join token: %w", err)
		}
		*t.token = token
	}
	return nil
}

// lock sets, changes or removes the unlock key, as the swarm's spec says.
func (b *Backend) lock(c *state.Cluster, rotate bool) error {
	on := c.Spec.EncryptionConfig.AutoLockManagers
	if on == (c.UnlockKey != "") && !(on && rotate) {
		return nil
	}
	c.UnlockKey = ""
	c.LockVersion++
	if !on {
		return nil
	}
	if b.NewUnlockKey == nil {
		return errors.New("lock managers: this node cannot make keys")
	}
	var err error
	c.UnlockKey, err = b.NewUnlockKey()
	return err
}

// mergeSpec merges the changes that are allowed into the present spec, and rejects others. A field that was left out
// stays as it is.
func mergeSpec(cur, want swarm.Spec) (swarm.Spec, error) {
	if want.Name != "" && want.Name != "default" {
		return cur, apierr.Invalid(`swarm spec must be named "default"`)
	}
	if differs(want.Raft.ElectionTick, cur.Raft.ElectionTick) ||
		differs(want.Raft.HeartbeatTick, cur.Raft.HeartbeatTick) {
		return cur, apierr.NotSupported("the ticks of raft cannot be changed: set how long a manager waits for its " +
			"leader when you start it, with `meshswarm up --election-timeout`")
	}
	if value := want.Labels[state.LabelMetrics]; value != cur.Labels[state.LabelMetrics] {
		if _, err := state.MetricsAddr(value, netip.Addr{}); err != nil {
			return cur, apierr.Invalid("%w", err)
		}
	}
	out := cur
	out.Labels, out.EncryptionConfig = validate.Labels(want.Labels), want.EncryptionConfig
	out.Raft.SnapshotInterval = cmp.Or(want.Raft.SnapshotInterval, cur.Raft.SnapshotInterval)
	out.Raft.LogEntriesForSlowFollowers = cmp.Or(want.Raft.LogEntriesForSlowFollowers,
		cur.Raft.LogEntriesForSlowFollowers)
	if want.Raft.KeepOldSnapshots != nil {
		out.Raft.KeepOldSnapshots = want.Raft.KeepOldSnapshots
	}
	if want.Orchestration.TaskHistoryRetentionLimit != nil {
		out.Orchestration = want.Orchestration
	}
	if d := want.TaskDefaults.LogDriver; d != nil {
		out.TaskDefaults.LogDriver = d
		if d.Name == "" { // back to the default of each engine
			out.TaskDefaults.LogDriver = nil
		}
	}
	switch p := want.Dispatcher.HeartbeatPeriod; {
	case p < 0:
		return cur, apierr.Invalid("heartbeat time period cannot be a negative duration")
	case p > 0:
		out.Dispatcher.HeartbeatPeriod = p
	}
	switch e := want.CAConfig.NodeCertExpiry; {
	case e == 0:
	case e < minCertExpiry:
		return cur, apierr.Invalid("minimum certificate expiry time is: %s", minCertExpiry)
	default:
		out.CAConfig.NodeCertExpiry = e
	}
	return out, nil
}

// differs reports whether a value is set and different.
func differs[T comparable](want, cur T) bool {
	var zero T
	return want != zero && want != cur
}

// GetUnlockKey implements swarm.Backend. The key is empty while managers are not locked, as in Docker.
func (b *Backend) GetUnlockKey() (string, error) {
	_, v, err := b.View()
	if err != nil {
		return "", err
	}
	if c := v.Cluster(); c != nil {
		return c.UnlockKey, nil
	}
	return "", ErrPreparing
}

// UnlockSwarm implements swarm.Backend.
func (b *Backend) UnlockSwarm(req swarm.UnlockRequest) error {
	if b.Node.Status().State != swarm.LocalNodeStateLocked {
		if _, err := b.Manager(); err != nil {
			return err
		}
		return apierr.Conflict("swarm is not locked")
	}
	ctx, cancel := context.WithTimeout(context.Background(), initTimeout)
	defer cancel()
	return b.Node.Unlock(ctx, req.UnlockKey)
}

// twoManagers is Docker's own warning.
const twoManagers = `WARNING: Running Swarm in a two-manager configuration. This configuration provides
         no fault tolerance, and poses a high risk to lose control over the cluster.
         Refer to https://docs.docker.com/engine/swarm/admin_guide/ to configure the
         Swarm for fault-tolerance.`

// Info returns the Swarm section of /info.
func (b *Backend) Info() swarm.Info {
	info, _ := MarkedInfo(b)
	return info
}

// MarkedInfo is Backend.Info, and also returns the message of its Error.
func MarkedInfo(b *Backend) (swarm.Info, reason.Message) {
	st := b.Node.Status()
	out := swarm.Info{
		NodeID:         st.NodeID,
		NodeAddr:       st.NodeAddr,
		LocalNodeState: st.State,
		Error:          st.Error,
		RemoteManagers: st.Managers,
	}
	problem := reason.Foreign(st.Error)
	out.LocalNodeState = cmp.Or(out.LocalNodeState, swarm.LocalNodeStateInactive)
	c, ok := b.Node.Cluster()
	if !ok {
		if st.Manager && st.State == swarm.LocalNodeStateActive {
			out.Error, problem = TextPreparing, reason.Public(TextPreparing) // the node is not a worker
		}
		return out, problem
	}
	out.ControlAvailable = true
	v := c.Store().View()
	out.Nodes = len(v.Nodes())
	out.RemoteManagers = nil
	for _, m := range c.Members() {
		out.Managers++
		out.RemoteManagers = append(out.RemoteManagers, swarm.Peer{NodeID: m.ID, Addr: m.Addr})
	}
	if cl := v.Cluster(); cl != nil {
		out.Cluster = new(clusterInfo(cl))
	}
	if id, _ := c.Leader(); id == "" {
		out.Error, problem = textNoLeader, reason.Public(textNoLeader)
	}
	if out.Managers == 2 {
		out.Warnings = append(out.Warnings, twoManagers)
	}
	return out, problem
}
