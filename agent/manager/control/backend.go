package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	swarmrouter "github.com/docker/docker/api/server/router/swarm"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// RequestTimeout limits a call to the cluster, as Docker's manager does.
const RequestTimeout = 20 * time.Second

// Backend answers Docker's swarm router from the cluster's store. It is called on the leader only, except for the
// node's own membership (Init, Join, Leave, UnlockSwarm).
type Backend struct {
	Node LocalNode
	Now  func() time.Time
	// HasNetwork reports whether the node's engine has a network of this name.
	HasNetwork func(name string) bool
	// ResolveImage returns which image a name means, for an API version and the credentials of a registry.
	ResolveImage func(ctx context.Context, version, name, auth string) (registry.DistributionInspect, error)
	// ResolveInStacks is ResolveImage with only the images and logins of some stacks. It confirms a name's digest.
	ResolveInStacks func(
		ctx context.Context, wanted func(stack string) bool, name, auth string,
	) (registry.DistributionInspect, error)
	// TestWebhook sends a webhook a message.
	TestWebhook func(context.Context, state.View, state.Webhook) error
	// AskRefusals returns what a node has refused to the tasks of a service.
	AskRefusals func(ctx context.Context, n *state.Node, serviceID string) ([]api.RefusedDestination, error)
	// The next four fields are described at api.Config and api.Member. Only NewSpec and Authority must be set.
	NewSpec      func() swarm.Spec
	NewToken     func(rootCertPEM []byte) (string, error)
	NewUnlockKey func() (string, error)
	Authority    func() Authority // its result may be nil

	// Submitted wakes RunDeploys. It has room for one value.
	Submitted chan struct{}

	audit *deployAudit
	// action is set in the copy of the Backend that carries out one action of a deploy.
	action *deploy.Action
	// restoring is set in the copy that serves a stack's rollback, which runs no hooks.
	restoring bool
	// sparesPorts is set in the copy that updates a service which uses a port of its machine (machine_ports_lost.go).
	sparesPorts bool
	// guardChange is the kind of change that the copy makes. isPartOfDeploy is set if its changes are not checked one
	// by one for lost guards and second writers, because their deploy is checked as a whole.
	guardChange    siteguard.Change
	isPartOfDeploy bool
	// isOtherClient is set in the copy that serves a client without egress.UserAgentToken (service_protection.go).
	isOtherClient bool
	// scope is set in the copy that serves a deployer (scope.go).
	scope *state.Scope
	// engineVolumes lists the volumes of all nodes. It is set together with scope.
	engineVolumes func() []api.SwarmVolume
	// registries holds the registries' answers for a deployer (scope_registries.go). It is set together with scope.
	registries *registryChecks
}

var _ swarmrouter.Backend = (*Backend)(nil)

// Manager returns the cluster, or Docker's error that says why this node cannot answer for it.
func (b *Backend) Manager() (Cluster, error) {
	if c, ok := b.Node.Cluster(); ok {
		return c, nil
	}
	st := b.Node.Status()
	switch {
	case st.State == swarm.LocalNodeStateInactive || st.State == "":
		return nil, unavailable(textNotInSwarm)
	case st.State == swarm.LocalNodeStateLocked:
		return nil, apierr.Unavailable(textLocked)
	case st.State == swarm.LocalNodeStateError:
		return nil, apierr.Unavailable("%s", st.Error)
	case st.Manager || st.NodeID == "":
		return nil, ErrPreparing
	}
	return nil, unavailable(textWorker)
}

// View returns a snapshot of the manager's store, as far as the caller may see it.
func (b *Backend) View() (Cluster, state.View, error) {
	c, v, err := b.wholeView()
	if err != nil {
		return nil, state.View{}, err
	}
	return c, b.visible(v), nil
}

// maxTries limits how often a change is decided again because the object has changed in the meantime.
const maxTries = 10

// transaction is state.Transact for a request: with the caller's scope, the checks that every change has to pass, and
// the limits and errors of Docker's API. No ops mean success without a proposal.
func (b *Backend) transaction(decide decision) error {
	c, err := b.Manager()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), RequestTimeout)
	defer cancel()

	tries := 0
	var refusal error
	commit := func(ctx context.Context, batch state.Batch) (uint64, error) {
		tries++
		refusal = propose(ctx, c, batch)
		return 0, refusal
	}
	err = state.Transact(ctx, c.Store(), commit, func(v state.View) (state.Batch, error) {
		if tries == maxTries {
			return state.Batch{}, fmt.Errorf("%s: the object keeps changing: %w", textOutOfSequence, refusal)
		}

		ops, err := b.decide(c, v, decide)
		if err != nil || len(ops) == 0 {
			return state.Batch{}, err
		}
		if ops, err = b.followGuards(v, ops); err != nil {
			return state.Batch{}, err
		}
		ops = serializeWriters(v, ops)
		return state.Batch{Ops: ops, Time: b.Now()}, checkSizes(v, ops)
	})
	if failed, ok := err.(*state.ProposalError); ok {
		return proposalError(failed.Err)
	}
	return err
}

// change is a transaction about the object that find returns for term.
func change[T any](
	b *Backend, find func(state.View, string) (T, error), term string, decide func(state.View, T) ([]state.Op, error),
) error {
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old, err := find(v, term)
		if err != nil {
			return nil, err
		}
		return decide(v, old)
	})
}

// proposalError gives the error of a rejected proposal its class in Docker's API.
func proposalError(err error) error {
	switch {
	case errors.Is(err, state.ErrNameConflict), errors.Is(err, state.ErrExists), errors.Is(err, state.ErrTaken):
		return apierr.Conflict("%w", err)
	case errors.Is(err, state.ErrNotFound):
		return apierr.NotFound("%w", err)
	case errors.Is(err, state.ErrTooLarge), errors.Is(err, state.ErrInvalid):
		return apierr.Invalid("%w", err)
	case errors.Is(err, context.DeadlineExceeded):
		return apierr.Unavailable("the swarm did not agree within %s; the change may still happen: %w", RequestTimeout,
			err)
	case errors.Is(err, state.ErrNotLeader):
		return apierr.Unavailable("%w", err)
	}
	return apierr.Unavailable("%s: %w", TextOpen, err)
}

// NoLeader says why no manager decides: there is no leader, or it has only just been elected.
func NoLeader(c Cluster) error {
	if id, _ := c.Leader(); id != "" {
		return unavailable(textLeaderBegins)
	}
	return unavailable(textNoLeader)
}

// updateOp stores a changed copy of an object, unless the object has changed meanwhile.
func updateOp(o state.Object) state.Op {
	return state.Op{Action: state.Update, Object: o, Expected: o.Head().Modified}
}

// specUpdateOp is updateOp for a change of the object's spec.
func specUpdateOp(o state.Object) state.Op {
	op := updateOp(o)
	op.SpecChange = true
	return op
}

func deleteOp(o state.Object) state.Op {
	return state.Op{Action: state.Delete, Object: o, Expected: o.Head().Modified}
}
