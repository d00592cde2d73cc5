package manager

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// MeshSubnet holds the nodes' own addresses in a new swarm. They never reach a kernel, so they come from the reserved
// range that networks of machines do not use (RFC 1112 section 4). Swarms that 0.1 or 0.2 has created have
// 100.127.0.0/16. A node tells its swarm's subnet from its own address, so the length never changes.
var MeshSubnet = netip.MustParsePrefix("240.127.0.0/16")

const (
	// DefaultSubnetSize is the prefix length of automatic overlay subnets, as Swarm's default.
	DefaultSubnetSize = 24
	ingressName       = "ingress"
)

// SwarmConfig is what a new swarm gets from the node that creates it.
type SwarmConfig struct {
	Spec swarm.Spec
	// DefaultAddrPool are the prefixes that overlay subnets of length SubnetSize are carved from.
	DefaultAddrPool []netip.Prefix
	SubnetSize      int
	DataPathPort    uint16
	// HostPrefixes are the routes of the node's machine, which the ingress network avoids.
	HostPrefixes []netip.Prefix
	// Advertise is the node's control port, Availability the node's own.
	Advertise    netip.AddrPort
	Availability swarm.NodeAvailability
}

// NewSwarm is what the first manager creates before the first log entry: the CA and its own certificate.
type NewSwarm struct {
	SwarmConfig
	Identity  *secrets.Identity
	swarmID   string
	authority *secrets.Authority
}

// CreateSwarm creates a CA, or takes the external one of the spec, and this node's identity as a manager, which is
// sealed from the start if the spec has autolock. Nothing is stored yet.
func CreateSwarm(ctx context.Context, now time.Time, c SwarmConfig, external ExternalCA) (*NewSwarm, error) {
	spec := &c.Spec
	authority, err := createAuthority(ctx, external, &spec.CAConfig, now)
	if err != nil {
		return nil, fmt.Errorf("create the swarm's authority: %w", err)
	}
	rootKey, err := authority.KeyPEM()
	if err != nil {
		return nil, err
	}
	key, csr, err := secrets.NewKey()
	if err != nil {
		return nil, fmt.Errorf("create the node's key: %w", err)
	}
	swarmID := state.NewID()
	cluster := &state.Cluster{
		ID:       swarmID,
		Spec:     *spec,
		RootCert: authority.CertPEM(),
		RootKey:  rootKey,
		RootID:   authority.ID(),
	}
	signed, err := dispatch.Sign(ctx, cluster, external, csr, state.NewID(), swarm.NodeRoleManager, now)
	if err != nil {
		return nil, fmt.Errorf("sign the node's certificate: %w", err)
	}
	identity, err := secrets.NewIdentity(signed.Roots, signed.Cert, key)
	if err != nil {
		return nil, err
	}
	if spec.EncryptionConfig.AutoLockManagers {
		unlock, err := secrets.NewSealKey()
		if err != nil {
			return nil, err
		}
		if identity, err = identity.WithLock(secrets.Lock{Key: unlock, Version: 1}); err != nil {
			return nil, err
		}
	}
	return &NewSwarm{SwarmConfig: c, Identity: identity, swarmID: swarmID, authority: authority}, nil
}

// Batch is the swarm's first log entry: the cluster, its first node and the ingress network.
func (s *NewSwarm) Batch(now time.Time) (state.Batch, error) {
	key, err := s.authority.KeyPEM()
	if err != nil {
		return state.Batch{}, err
	}
	var tokens swarm.JoinTokens
	for _, t := range []*string{&tokens.Worker, &tokens.Manager} {
		if *t, err = secrets.NewToken(s.authority.Digest()); err != nil {
			return state.Batch{}, fmt.Errorf("make a join token: %w", err)
		}
	}
	cluster := &state.Cluster{
		ID:              s.swarmID,
		Level:           state.Level,
		Spec:            s.Spec,
		RootCert:        s.authority.CertPEM(),
		RootKey:         key,
		RootID:          s.authority.ID(),
		JoinTokens:      tokens,
		DefaultAddrPool: s.DefaultAddrPool,
		SubnetSize:      s.SubnetSize,
		DataPathPort:    s.DataPathPort,
		MeshSubnet:      MeshSubnet,
		UnlockKey:       secrets.FormatUnlockKey(s.Identity.Lock().Key),
		LockVersion:     s.Identity.Lock().Version,
	}
	node := &state.Node{
		ID:   s.Identity.NodeID(),
		Role: swarm.NodeRoleManager,
		Spec: swarm.NodeSpec{
			Annotations: swarm.Annotations{Labels: map[string]string{}},
			Role:        swarm.NodeRoleManager, Availability: s.Availability,
		},
		Status:       swarm.NodeStatus{State: swarm.NodeStateUnknown, Addr: s.Advertise.Addr().String()},
		ControlAddr:  s.Advertise.String(),
		CertExpiry:   s.Identity.Expiry(),
		HostPrefixes: s.HostPrefixes,
	}
	return state.Batch{Time: now, Ops: []state.Op{
		{Action: state.Create, Object: cluster},
		{Action: state.Create, Object: node},
		{Action: state.Create, Object: ingressNetwork(s.DefaultAddrPool, s.HostPrefixes)},
	}}, nil
}

// ingressNetwork is the network by which tasks with published ports are reached. It gets a large subnet if the
// pools have one in a quiet range; otherwise the allocator finds one.
func ingressNetwork(pools, routes []netip.Prefix) *state.Network {
	n := &state.Network{ID: state.NewID(), Spec: swarm.NetworkSpec{
		Annotations:         swarm.Annotations{Name: ingressName, Labels: map[string]string{}},
		DriverConfiguration: &swarm.Driver{Name: "overlay"},
		Ingress:             true, Scope: "swarm",
	}}
	if p, ok := state.IngressSubnet(pools, routes); ok {
		n.Spec.IPAMOptions = &swarm.IPAMOptions{
			Driver:  swarm.Driver{Name: "default"},
			Configs: []swarm.IPAMConfig{{Subnet: p.String(), Gateway: p.Addr().Next().String()}},
		}
	}
	return n
}

// DefaultSpec is Swarm's own default, with a heartbeat that finds a dead node within three seconds.
func DefaultSpec() swarm.Spec {
	history := int64(5)
	snapshots := uint64(0)
	return swarm.Spec{
		Name: "default", Labels: map[string]string{},
		Orchestration: swarm.OrchestrationConfig{TaskHistoryRetentionLimit: &history},
		Raft: swarm.RaftConfig{
			SnapshotInterval:           10000,
			KeepOldSnapshots:           &snapshots,
			LogEntriesForSlowFollowers: 4096,
			ElectionTick:               10,
			HeartbeatTick:              1,
		},
		Dispatcher: swarm.DispatcherConfig{HeartbeatPeriod: dispatch.DefaultPeriod},
		CAConfig:   swarm.CAConfig{NodeCertExpiry: secrets.DefaultValidity},
	}
}
