package image

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
)

// pathPrefetch is a request like pathKeep. It has its own path so that nodes of 0.4 refuse it, because they would copy
// the image a second time for their task.
const pathPrefetch = "/v1/prefetch"

// Prefetch asks some nodes to copy an image now, in this order, because an update is about to give them tasks with it.
// It does nothing unless this node has the image and no registry does. A failure only costs time: each task fetches its
// image itself, and reports why it cannot.
func (u *Unpublished) Prefetch(
	ctx context.Context, name string, nodeIDs []string, pullable func(ctx context.Context, name string) bool,
) {
	x := u.Exchange
	found, use, err := Lookup(ctx, x.cfg.Engine, name)
	if err != nil || use == "" || !u.isOnlyHere(ctx, found, name, pullable) {
		return
	}
	peers := x.cfg.Peers()
	var g errgroup.Group
	g.SetLimit(maxUploads - 1) // the task whose turn it is must not find this node busy
	for _, id := range nodeIDs {
		i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == id })
		if i < 0 {
			continue
		}
		g.Go(func() error {
			if err := x.askToCopy(ctx, peers[i], pathPrefetch, found.ID, name); err != nil {
				x.log.Debug("ask a node to prefetch an image", "image", name, "peer", peers[i].Hostname, "err", err)
			}
			return nil
		})
	}
	_ = g.Wait()
}

// prefetch copies an image, unless a task would find one by that name.
func (x *Exchange) prefetch(ctx context.Context, id, name string) error {
	if _, use, err := Lookup(ctx, x.cfg.Engine, name); err != nil || use != "" {
		return err
	}
	_, err := x.Copy(ctx, id, name, func(string) {})
	return err
}
