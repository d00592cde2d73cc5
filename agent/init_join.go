package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/secrets"
)

// pollEvery is how often a request looks at the state that it waits for.
const pollEvery = 20 * time.Millisecond

// dockerListenAddr is what the docker command sends when no address was chosen. The node's own flags take precedence
// over it.
const dockerListenAddr = "0.0.0.0:2377"

// errLate is Docker's text: the caller stops waiting, and the node continues to join.
//
//lint:ignore ST1005 Docker's text
var errLate = errors.New(
	`Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the ` +
		`"docker info" command to see the current swarm status of your node.`)

// errMember is Docker's text, too.
//
//lint:ignore ST1005 Docker's text
var errMember = errors.New(
	`This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`)

// Init implements control.LocalNode.
func (d *daemon) Init(ctx context.Context, req swarm.InitRequest) (string, error) {
	if m := d.membership(); m != nil && req.ForceNewCluster {
		return becomeOnlyManager(ctx, m, req)
	}
	delete(req.Spec.Labels, api.LabelAcceptLoss) // there is no state to repair
	cfg := d.cfg
	cfg.Join, cfg.Token = "", ""
	setAddrs(&cfg, req.ListenAddr, req.AdvertiseAddr, req.DataPathAddr)
	if req.DataPathPort != 0 {
		if req.DataPathPort < 1024 || req.DataPathPort > 49151 {
			//lint:ignore ST1005 Docker's text
			return "", errdefs.InvalidParameter(errors.New("Datapath port number is not in valid range (1024-49151)"))
		}
		cfg.DataPathPort = uint16(req.DataPathPort)
	}
	if len(req.DefaultAddrPool) > 0 {
		cfg.DefaultAddrPool = req.DefaultAddrPool
	}
	cfg.SubnetSize = cmp.Or(int(req.SubnetSize), cfg.SubnetSize)
	cfg.Availability, cfg.Spec = cmp.Or(req.Availability, cfg.Availability), &req.Spec
	return d.initOrJoin(ctx, cfg)
}

// becomeOnlyManager answers `swarm init --force-new-cluster` on a running member. It returns when the node leads.
func becomeOnlyManager(ctx context.Context, m *membership, req swarm.InitRequest) (nodeID string, _ error) {
	asked, current := req.AdvertiseAddr, m.settings.Advertised()
	keepsAddress := asked == "" || asked == current.String() || asked == current.Addr().String()
	if !keepsAddress {
		return "", errdefs.InvalidParameter(errors.New("a running node keeps its address: end it, and begin " +
			"with `meshswarm up --force-new-cluster --advertise-addr " + asked + "`"))
	}
	loss := acceptLossIf(req.Spec.Labels[api.LabelAcceptLoss] == "true")
	if err := m.recovery.forceNewCluster(ctx, loss); err != nil {
		return "", err
	}
	for {
		if c := m.supervisor.Cluster(); c != nil && c.IsLeader() {
			return m.nodeID, nil
		}
		if err := ctxtime.Sleep(ctx, pollEvery); err != nil {
			return "", errLate
		}
	}
}

// Join implements control.LocalNode.
func (d *daemon) Join(ctx context.Context, req swarm.JoinRequest) error {
	cfg := d.cfg
	setAddrs(&cfg, req.ListenAddr, req.AdvertiseAddr, req.DataPathAddr)
	manager := req.RemoteAddrs[0]
	if _, _, err := net.SplitHostPort(manager); err != nil {
		manager = net.JoinHostPort(strings.Trim(manager, "[]"), strconv.Itoa(config.DefaultControlPort))
	}
	cfg.Join, cfg.Token = manager, strings.TrimSpace(req.JoinToken)
	cfg.Availability = cmp.Or(req.Availability, cfg.Availability)
	if _, err := d.initOrJoin(ctx, cfg); err != nil {
		return err
	}
	d.awaitManager(ctx)
	return nil
}

// managerTime is how long a joining manager may take to receive the swarm's state before the request returns without
// it.
const managerTime = 5 * time.Second

// awaitManager returns when a manager has the state of its swarm, so that the caller's next request is answered.
func (d *daemon) awaitManager(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, managerTime)
	defer cancel()
	for m := d.membership(); m != nil && m.identity.isManager(); m = d.membership() {
		if _, ok := m.status.cluster(); ok || ctxtime.Sleep(ctx, pollEvery) != nil {
			return
		}
	}
}

// setAddrs takes this node's addresses from a request.
func setAddrs(c *config.Config, listen, advertise, dataPath string) {
	if listen != dockerListenAddr {
		c.ListenAddr = cmp.Or(listen, c.ListenAddr)
	}
	c.AdvertiseAddr = cmp.Or(advertise, c.AdvertiseAddr)
	c.DataPathAddr = cmp.Or(dataPath, c.DataPathAddr)
}

// initOrJoin makes an inactive node a member, and returns its ID when it is ready.
func (d *daemon) initOrJoin(ctx context.Context, cfg config.Config) (nodeID string, err error) {
	if _, err := config.NewSettings(cfg); err != nil {
		return "", errdefs.InvalidParameter(err)
	}
	nodeID, err = d.submit(ctx, swarm.LocalNodeStateInactive, &order{cfg: cfg})
	if errors.Is(err, errState) {
		return "", errdefs.Unavailable(errMember)
	}
	return nodeID, err
}

// errState: the node is not in the state that the request needs.
var errState = errors.New("this node is busy with another change of its membership")

// submit passes an order to runMemberships if the node is in state from, and returns when the node is ready. In any
// other state the error is errState.
func (d *daemon) submit(ctx context.Context, from swarm.LocalNodeState, o *order) (nodeID string, err error) {
	type answer struct {
		info config.Info
		err  error
	}
	answered := make(chan answer, 1)
	o.done = func(i config.Info, err error) { answered <- answer{i, err} }
	if !d.enqueue(from, o) {
		return "", errState
	}
	select {
	case a := <-answered:
		return a.info.NodeID, a.err
	case <-d.ended:
		return "", errdefs.Unavailable(errors.New("the node was stopped meanwhile"))
	case <-ctx.Done():
		return "", errdefs.Unavailable(errLate)
	}
}

// enqueue passes o to runMemberships if the node is in state from, or if o leaves a swarm while the node waits for its
// network. The node is pending then.
func (d *daemon) enqueue(from swarm.LocalNodeState, o *order) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current != nil {
		return false
	}
	leavesWhileWaiting := o.purge && d.awaitsAddr
	if d.state != from && !leavesWhileWaiting {
		return false
	}
	d.setStateLocked(swarm.LocalNodeStatePending, "")
	d.orders <- o // has room: only a node without a membership accepts an order, and it is pending now
	return true
}

// newUnlockKey makes an unlock key, as text.
func newUnlockKey() (string, error) {
	key, err := secrets.NewSealKey()
	return secrets.FormatUnlockKey(key), err
}

// Unlock implements control.LocalNode. It waits at most managerTime for the swarm, and then still succeeds: there may
// be no quorum until further managers are unlocked.
func (d *daemon) Unlock(ctx context.Context, text string) error {
	key, err := secrets.ParseUnlockKey(text)
	if err != nil {
		return errdefs.InvalidParameter(err)
	}
	soon, cancel := context.WithTimeout(ctx, managerTime)
	defer cancel()
	_, err = d.submit(soon, swarm.LocalNodeStateLocked, &order{cfg: d.cfg, resume: true, unlock: key})
	switch {
	case errors.Is(err, errLate) && ctx.Err() == nil:
		return nil
	case errors.Is(err, secrets.ErrUnlockKey):
		return errdefs.Unauthorized(err)
	case errors.Is(err, errState):
		return errdefs.Conflict(errors.New("swarm is not locked"))
	case err != nil:
		return fmt.Errorf("swarm component could not be started: %w", err)
	}
	d.awaitManager(ctx)
	return nil
}
