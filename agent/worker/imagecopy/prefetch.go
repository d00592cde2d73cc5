package imagecopy

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
)

// pathPrefetch asks a node to copy an image, like pathKeep, for a task that it is about to get.
const pathPrefetch = "/v1/prefetch"

// Prefetch asks some nodes to copy an image now, in this order, because an update is about to give them tasks with it.
// It does nothing unless this node has the image and no registry does. A failure only costs time: each task fetches its
// image itself, and reports why it cannot.
func (u *Unpublished) Prefetch(
	ctx context.Context, name string, nodeIDs []string, pullable func(ctx context.Context, name string) bool,
) {
	x := u.Exchange
	found, localName, err := Lookup(ctx, x.cfg.Engine, name)
	if err != nil || localName == "" || !u.isOnlyHere(ctx, found, name, pullable) {
		return
	}
	peers := x.cfg.Peers()
	var g errgroup.Group
	g.SetLimit(maxUploads - 1) // leave one upload free for the task that the update is starting now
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
	if _, localName, err := Lookup(ctx, x.cfg.Engine, name); err != nil || localName != "" {
		return err
	}
	_, err := x.Copy(ctx, id, name, func(string) {})
	return err
}
