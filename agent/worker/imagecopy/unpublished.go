package imagecopy

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// originTime limits one search of Unpublished.Among, which a request for statistics waits for.
	originTime = 3 * time.Second
	// originRetry is when an image is looked for again that no manager had.
	originRetry = 30 * time.Second
)

// Unpublished finds the images that exist only on the swarm's nodes. It is safe for concurrent use.
type Unpublished struct {
	Exchange *Exchange
	// HidesOrigin reports whether the engine lists a registry's digest for all images, even those that were built or
	// loaded.
	HidesOrigin func(ctx context.Context) bool

	mu    sync.Mutex
	known map[string]origin // by name; never changed, only replaced
}

type origin struct {
	onlyHere bool
	expires  time.Time
}

// Among returns those of the images that a manager has, but no registry. It calls pullable if the engine cannot tell
// where an image came from.
func (u *Unpublished) Among(
	ctx context.Context, names []string, pullable func(ctx context.Context, name string) bool, now time.Time,
) []string {
	ctx, cancel := context.WithTimeout(ctx, originTime)
	defer cancel()
	u.mu.Lock()
	before := u.known
	u.mu.Unlock()
	origins := make([]origin, len(names))
	each(len(names), func(i int) {
		origins[i] = before[names[i]]
		if !now.Before(origins[i].expires) {
			origins[i] = u.look(ctx, names[i], pullable, now)
		}
	})
	known, found := map[string]origin{}, map[string]bool{}
	for i, name := range names {
		known[name] = origins[i]
		if origins[i].onlyHere {
			found[name] = true
		}
	}
	u.mu.Lock()
	u.known = known
	u.mu.Unlock()
	return slices.Sorted(maps.Keys(found))
}

func (u *Unpublished) look(
	ctx context.Context, name string, pullable func(context.Context, string) bool, now time.Time,
) origin {
	found, err := u.Exchange.findOnce(ctx, name)
	if err != nil { // SecondNodes prefers managers, so an image that only a worker has is on its way
		return origin{expires: now.Add(originRetry)}
	}
	return origin{onlyHere: u.isOnlyHere(ctx, found.Image, name, pullable), expires: now.Add(recheck)}
}

func (u *Unpublished) isOnlyHere(
	ctx context.Context, found Image, name string, pullable func(context.Context, string) bool,
) bool {
	return found.Local || (u.HidesOrigin(ctx) && !pullable(ctx, name))
}
