package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/cfssl"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets"
)

// becomeMember resumes the membership on disk, or else joins the swarm that cfg names, or else creates a new one. An
// order that only resumes gets errNoSwarm if there is nothing on disk, and secrets.ErrLocked if a locked manager's key
// is missing.
func becomeMember(ctx context.Context, o *order) (settings, *member, error) {
	cfg := o.cfg
	old, err := loadPersistentState(cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return settings{}, nil, err
	}
	identity, err := secrets.LoadIdentity(filepath.Join(cfg.DataDir, certDir), o.unlock)
	if errors.Is(err, fs.ErrNotExist) && o.resume {
		return settings{}, nil, errNoSwarm
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return settings{}, nil, err
	}
	s, serr := newSettings(cfg)
	if err == nil && serr == nil {
		serr = s.checkAddrs(identity)
	}
	if err == nil && errors.Is(serr, errAddrMissing) {
		serr = &notYet{identity.NodeID(), "network", serr}
	}
	if serr != nil {
		return s, nil, serr
	}
	if err == nil {
		m, err := resume(ctx, s, old, identity)
		return s, m, err
	}
	// Without an identity, all else in the directory is left over from a start that did not finish: no manager knows
	// this node.
	if err := forget(s.DataDir); err != nil {
		return s, nil, fmt.Errorf("clear the data directory: %w", err)
	}
	if err := s.checkPorts(); err != nil {
		return s, nil, err
	}
	if s.Join != "" {
		m, err := joinSwarm(ctx, &s)
		return s, m, err
	}
	created, err := manager.CreateSwarm(ctx, time.Now(), s.newSwarm(), cfssl.New(nil, s.Logger))
	if err != nil {
		return s, nil, err
	}
	return s, &member{identity: created.Identity, creating: created, created: true}, nil
}

// newSwarm is what a swarm gets from this node's settings when the node creates it.
func (s *settings) newSwarm() manager.SwarmConfig {
	c := manager.SwarmConfig{
		Spec:            manager.DefaultSpec(),
		DefaultAddrPool: s.pools,
		SubnetSize:      s.SubnetSize,
		DataPathPort:    s.DataPathPort,
		Advertise:       s.advertise,
		Availability:    s.Availability,
	}
	var err error
	if c.HostPrefixes, err = hostPrefixes(); err != nil {
		s.Logger.Warn("list the host's networks", "err", err)
	}
	if len(c.DefaultAddrPool) == 0 {
		c.DefaultAddrPool = []netip.Prefix{state.DefaultPool(c.HostPrefixes)}
		if c.SubnetSize < 20 { // the pool would hold too few networks
			c.DefaultAddrPool[0] = state.SwarmPool
		}
	}
	if s.Spec != nil {
		c.Spec = *s.Spec
	}
	return c
}

// checkPorts returns an error that lists all ports the node could not open. It is called before the node joins: one
// that joined and then failed would stay in the list of nodes. Ports that only the swarm can tell a joining node are
// not tried.
func (s *settings) checkPorts() error {
	var errs []error
	if s.Join == "" {
		ln, err := rpc.Listen(s.listen.String())
		if err == nil {
			err = ln.Close()
		}
		errs = append(errs, err)
	}
	if s.Join == "" || !s.anyPort {
		errs = append(errs, s.checkMeshPort())
	}
	return errors.Join(errs...)
}

func (s *settings) checkMeshPort() error {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.meshBind))
	if err != nil {
		return meshPortError(fmt.Errorf("open the port of WireGuard: %w", err))
	}
	return conn.Close()
}

// notYet: a member cannot resume yet, because the machine lacks an address, or its clock is not set.
type notYet struct {
	nodeID string
	what   string // "network" or "clock"
	err    error
}

func (w *notYet) Error() string { return w.err.Error() }
func (w *notYet) Unwrap() error { return w.err }

// checkAddrs returns errAddrMissing if a member has to wait for an address: one that it listens at, or any address at
// all by which other nodes reach it.
func (s *settings) checkAddrs(identity *secrets.Identity) error {
	for _, at := range []struct {
		flag string
		addr netip.Addr
	}{{"--listen-addr", s.listen.Addr()}, {"--data-path-addr", s.meshBind.Addr()}} {
		if err := checkHasAddr(at.addr); err != nil {
			return fmt.Errorf("%w; %s names it, now or at an earlier start", err, at.flag)
		}
	}
	if s.AdvertiseAddr != "" || !s.listen.Addr().IsUnspecified() || !s.advertise.Addr().IsLoopback() {
		return nil
	}
	seal, err := secrets.NewSealer(identity.StorageKeys()...)
	if err != nil {
		return nil // build reports it
	}
	last, _ := loadAssignments(s.DataDir, seal)
	for id, n := range last.Nodes {
		if id != identity.NodeID() && n.Mesh.Endpoint.IsValid() && !n.Mesh.Endpoint.Addr().IsLoopback() {
			return addrMissingError("this machine has no address by which other nodes reach it")
		}
	}
	return nil
}

// askTime is how long a member waits for the manager at --join, to learn whose its token is.
const askTime = 5 * time.Second

// checkToken rejects the token of another swarm. A token for a CA that the node does not trust may also be one of its
// own swarm, from before or after a change of the CA: in a script that starts the node at each boot, for example.
func checkToken(ctx context.Context, s settings, old persistentState, identity *secrets.Identity) error {
	token, err := secrets.ParseToken(s.Token)
	if err != nil {
		return nil // a member needs none
	}
	if _, err := secrets.PinnedRoot(identity.RootPEM(), token); !errors.Is(err, secrets.ErrPin) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	id, err := rpc.SwarmOf(ctx, s.Join, token)
	if id == identity.SwarmID() || err != nil && slices.Contains(old.Managers, s.Join) {
		return nil
	}
	return fmt.Errorf("this node is in swarm %s, and the token is of another: start it without --join and --token, "+
		"run `meshswarm leave --force`, which removes its tasks, and then join", identity.SwarmID())
}

func resume(ctx context.Context, s settings, old persistentState, identity *secrets.Identity) (*member, error) {
	if now := time.Now(); !now.After(identity.Expiry()) {
		var clock *secrets.ClockError
		if err := identity.CheckTime(now); errors.As(err, &clock) && now.Before(clock.NotBefore) {
			early := fmt.Errorf("%s is not valid before %s: set this machine's clock", clock.What,
				clock.NotBefore.UTC().Format(time.RFC3339))
			return nil, &notYet{identity.NodeID(), "clock", early}
		} else if err != nil {
			return nil, fmt.Errorf("node certificate: %w", err)
		}
	}
	if err := checkToken(ctx, s, old, identity); err != nil {
		return nil, err
	}
	if s.Join != "" && !slices.Contains(old.Managers, s.Join) {
		s.Logger.Info("this node is a member already: it looks for the managers at --join, too", "node",
			identity.NodeID())
		old.Managers = append(slices.Clone(old.Managers), s.Join)
	}
	if now := time.Now(); now.After(identity.Expiry()) {
		identity = renewExpired(ctx, s, identity, now)
	}
	m := &member{persistentState: old, identity: identity, resumed: true}
	if identity.Role() != secrets.RoleManager {
		// The process may have ended after the worker's certificate was saved and before the manager's state was
		// removed.
		return m, m.removeManagerState(s)
	}
	if old.RaftMember && old.RaftDamage == "" && !raft.Exists(s.path(raftDir)) {
		m.RaftDamage = "it is missing"
	}
	return m, nil
}

// joinSwarm asks a manager for membership and writes it to disk before anything else happens.
func joinSwarm(ctx context.Context, s *settings) (*member, error) {
	identity, resp, err := rpc.Join(ctx, s.Join, s.Token, rpc.JoinRequest{
		Hostname: s.Hostname, Availability: string(s.Availability), ControlAddr: s.advertise.String(),
	})
	if err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(resp.Managers, func(addr string) bool { return addr == s.Join })
	m := &member{identity: identity}
	m.Managers = append([]string{s.Join}, others...) // first the one that has answered
	if s.anyPort && resp.DataPathPort != 0 {         // only the answer says which port the swarm uses
		s.DataPathPort = resp.DataPathPort
		err = s.meshAddrs()
	}
	if err == nil {
		err = s.checkMeshPort()
	}
	if err == nil {
		err = m.save(*s)
	}
	if err != nil {
		return nil, errors.Join(err, withdraw(ctx, *s, m))
	}
	return m, nil
}
