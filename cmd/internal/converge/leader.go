package converge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
)

// errOldManagers is the error for managers without api.RouteVerdict.
var errOldManagers = errors.New("the swarm's managers are too old to tell this command whether a service works: " +
	"upgrade them with `meshswarm upgrade`")

// Check returns an error if a command could not wait for its change, unless it is not going to. Commands call it
// before they change anything.
func Check(ctx context.Context, node *client.Client, detach bool) error {
	if detach {
		return nil
	}

	err := CheckLeader(ctx, node)
	if errors.Is(err, errOldManagers) {
		return fmt.Errorf("%w, or add --detach. Nothing was changed", err)
	}
	return err
}

// CheckLeader is Check for a command without --detach.
func CheckLeader(ctx context.Context, node *client.Client) error {
	const noService = "-"
	_, err := api.New(node).Verdict(ctx, noService, api.AwaitedChange{})

	switch {
	case api.IsUnknownRoute(err):
		return errOldManagers
	case api.StatusOf(err) == http.StatusNotFound:
		return nil
	case api.StatusOf(err) == http.StatusForbidden: // a manager takes a route that it lacks for one of the admins'
		_, err := api.New(node).Level(ctx)
		return cmp.Or(err, errOldManagers)
	}
	return err
}

// patience is how long a command keeps retrying while the managers do not answer.
const patience = time.Minute

// Hiccup reports whether a request that only reads is worth repeating, as during an election. heard is when the
// managers have last answered.
func Hiccup(err error, heard time.Time) bool {
	return (errdefs.IsUnavailable(err) || lostConnection(err)) && time.Since(heard) < patience
}

// lostConnection reports whether a request got no complete answer, through Docker's client or ours.
func lostConnection(err error) bool {
	if client.IsErrConnectionFailed(err) || errors.Is(err, io.ErrUnexpectedEOF) {
		return true
	}
	_, isNetwork := errors.AsType[net.Error](err)
	return isNetwork && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}
