package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
	"github.com/meshswarm/meshswarm/state"
)

// becomeMember resumes the membership on disk, or else joins the swarm that o.cfg names, or else creates a new swarm.
// The error is errNoSwarm if o.resume is set and there is nothing on disk, secrets.ErrLocked if a locked manager's key
// is missing, and a *notYet if the caller should try again.
func becomeMember(ctx context.Context, o *order) (*member, error) {
	cfg := o.cfg
	if o.unlock != nil {
		if err := migrateDataDir(ctx, cfg, o.unlock); err != nil {
			return nil, err
		}
	}

	old, err := config.Load(cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	identity, err := secrets.LoadIdentity(filepath.Join(cfg.DataDir, datadir.Certs), o.unlock)
	if errors.Is(err, fs.ErrNotExist) && o.resume {
		return nil, errNoSwarm
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s, serr := config.NewSettings(cfg)
	if err == nil && serr == nil {
		serr = s.CheckAddrs(identity)
	}
	if err == nil && errors.Is(serr, hostnet.ErrAddrMissing) {
		serr = &notYet{identity.NodeID(), "network", serr}
	}
	if serr != nil {
		return nil, serr
	}
	if err == nil {
		return resume(ctx, s, old, identity)
	}
	// Without an identity, all else in the directory is left over from a start that did not finish: no manager knows
	// this node.
	if err := datadir.Forget(s.DataDir); err != nil {
		return nil, fmt.Errorf("clear the data directory: %w", err)
	}
	if err := s.CheckPorts(); err != nil {
		return nil, err
	}
	if s.Join != "" {
		return joinSwarm(ctx, s)
	}
	created, err := manager.CreateSwarm(ctx, time.Now(), s.NewSwarm(), cfssl.New(nil, s.Logger))
	if err != nil {
		return nil, err
	}

	m := newMember(s, created.Identity)
	m.creating = created
	m.created = true
	return m, nil
}

// newMember returns a node that has just created or joined a swarm.
func newMember(s config.Settings, identity *secrets.Identity) *member {
	return &member{Level: state.Oldest, settings: s, identity: identity}
}

// notYet is the error of a member that cannot resume yet, because the machine lacks an address, or its clock is not
// set.
type notYet struct {
	nodeID string
	what   string // "network" or "clock"
	err    error
}

func (w *notYet) Error() string { return w.err.Error() }
func (w *notYet) Unwrap() error { return w.err }

// askTime is how long a member waits for the manager at --join to tell which swarm the token belongs to.
const askTime = 5 * time.Second

// checkToken rejects a member's --token if it belongs to another swarm. An unknown CA does not prove that: the token
// may be from before or after a change of this swarm's CA, for example in a script that starts the node at each boot.
// In that case the manager at --join is asked.
func checkToken(ctx context.Context, s config.Settings, old config.Stored, identity *secrets.Identity) error {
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
	ownManagerFails := err != nil && slices.Contains(old.Managers, s.Join)
	if id == identity.SwarmID() || ownManagerFails {
		return nil
	}
	return fmt.Errorf("this node is in swarm %s, and the token is of another: start it without --join and --token, "+
		"run `meshswarm leave --force`, which removes its tasks, and then join", identity.SwarmID())
}

// FindManager returns the first of some addresses at which a manager of a token's swarm answers. It tries all at once.
func FindManager(ctx context.Context, addrs []string, token string) (addr string, err error) {
	parsed, err := secrets.ParseToken(token)
	if err != nil {
		return "", err
	}
	var all sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, 2*askTime)
	defer cancel()
	var first sync.Once
	errs := make([]error, len(addrs))
	for i, at := range addrs {
		all.Go(func() {
			_, errs[i] = rpc.SwarmOf(ctx, at, parsed)
			if errs[i] == nil {
				first.Do(func() { addr = at; cancel() })
			}
		})
	}
	all.Wait()
	if addr == "" {
		return "", cmp.Or(append(errs, errors.New("there is no address"))...)
	}
	return addr, nil
}

// resume continues the membership on disk. It tries to renew a certificate that is not valid, and notices a manager's
// missing raft state.
func resume(ctx context.Context, s config.Settings, old config.Stored, identity *secrets.Identity) (*member, error) {
	if identity.IsEarly(time.Now()) {
		identity = renewEarly(ctx, s, old.Managers, identity)
	}
	if now := time.Now(); !now.After(identity.Expiry()) {
		var clock *secrets.ClockError
		if err := identity.CheckTime(now); errors.As(err, &clock) && now.Before(clock.NotBefore) {
			remedy := "set this machine's clock"
			if identity.IsEarly(now) {
				remedy += ", or if that is right, start a manager that this node can reach, which replaces it"
			}
			early := fmt.Errorf("%s is not valid before %s: %s", clock.What, clock.NotBefore.UTC().Format(time.RFC3339),
				remedy)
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
	m := &member{Stored: old, settings: s, identity: identity, resumed: true}
	if identity.Role() != secrets.RoleManager {
		// The process may have ended after the worker's certificate was saved and before the manager's state was
		// removed.
		return m, m.removeManagerState()
	}
	if old.RaftMember && old.RaftDamage == "" && !raft.Exists(s.Path(datadir.Raft)) {
		m.RaftDamage = "it is missing"
	}
	return m, nil
}

// joinSwarm asks a manager for membership and writes it to disk before anything else happens.
func joinSwarm(ctx context.Context, s config.Settings) (*member, error) {
	identity, resp, err := rpc.Join(ctx, s.Join, s.Token, rpc.JoinRequest{
		Hostname: s.Hostname, Availability: string(s.Availability), ControlAddr: s.Advertise.String(),
	})
	if err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(resp.Managers, func(addr string) bool { return addr == s.Join })
	m := newMember(s, identity)
	m.Managers = append([]string{s.Join}, others...) // the manager that answered comes first

	proxy, _ := rpc.ProxyFromEnvironment()
	err = checkSwarm(ctx, identity, proxy, m.Managers)
	if err == nil && s.AnyPort && resp.DataPathPort != 0 { // only the answer says which port the swarm uses
		m.settings.DataPathPort = resp.DataPathPort
		err = m.settings.MeshAddrs()
	}
	if err == nil {
		err = m.settings.CheckMeshPort()
	}
	if err == nil {
		err = m.save()
	}
	if err != nil {
		return nil, errors.Join(err, m.withdraw(ctx))
	}
	return m, nil
}

// withdrawTime bounds the cleanup after a failed join.
const withdrawTime = 5 * time.Second

// withdraw undoes the join of a node that cannot start: it removes the node from the swarm's list of nodes, and the
// membership from the disk. If no leader answers, both stay. It ignores the cancellation of ctx, which may be the very
// reason why the node does not start.
func (m *member) withdraw(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTime)
	defer cancel()
	client, err := rpc.NewClient(rpc.ClientConfig{Identity: func() *secrets.Identity { return m.identity }})
	if err != nil {
		return err
	}
	defer client.Close()
	// The leader closes the connections of a removed node, so its answer may be lost; then the other managers do not
	// know the node.
	err = manager.Client{RPC: client, Managers: m.Managers}.Withdraw(ctx)
	if err != nil && !errors.Is(err, rpc.ErrUnknownNode) {
		return fmt.Errorf("node %s stays in the swarm's list: %w", m.identity.NodeID(), err)
	}
	return datadir.Forget(m.settings.DataDir)
}
