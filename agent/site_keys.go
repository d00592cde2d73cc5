package agent

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/site/cert"
)

// runKeyring keeps the keys of the sites' certificates up to date, until ctx ends. It also serves the TLS connections
// that nodes without these keys pass on through the mesh.
func runKeyring(ctx context.Context, keys *cert.Keyring, plane *dataplane.Plane) error {
	mesh, err := meshport.Listener(plane.Stack, meshport.PassedTLS)()
	if err != nil {
		return err
	}
	passed := keys.Passed(mesh)
	var g errgroup.Group
	g.Go(func() error { return plane.Web.ServePassed(passed) })
	g.Go(func() error {
		select {
		case <-plane.Assignments.Synced():
			keys.Announce(ctx)
		case <-ctx.Done():
		}
		return nil
	})
	keys.Run(ctx)
	if !errors.Is(context.Cause(ctx), dataplane.ErrHandover) { // in an upgrade, the data plane still needs them
		keys.Close()
	}
	return errors.Join(passed.Close(), g.Wait())
}
