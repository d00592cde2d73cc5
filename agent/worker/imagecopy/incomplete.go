package imagecopy

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
)

// When containerd's store pulls an image, it does not download a layer that it has unpacked before, even from a blob
// with another compression. It can run such an image, but its archive lacks that layer, so no other node can copy it.

// errIncomplete is a source's fault: the image has to come from another node, or from its registry.
var errIncomplete = errors.New("its engine has only a part of the image, as happens when containerd's store pulls " +
	"a layer that it already has in another compression")

// keepIncomplete is how long an image counts as incomplete after a save has shown it. A pull may complete it.
const keepIncomplete = time.Hour

// incompleteImages remembers the images whose archives have lacked layers.
type incompleteImages struct {
	mu    sync.Mutex
	until map[string]time.Time // by ID
}

func (all *incompleteImages) add(id string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	now := time.Now()
	if all.until == nil {
		all.until = map[string]time.Time{}
	}
	maps.DeleteFunc(all.until, func(_ string, until time.Time) bool { return now.After(until) })
	all.until[id] = now.Add(keepIncomplete)
}

func (all *incompleteImages) has(id string) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return time.Now().Before(all.until[id])
}

// isIncomplete reports whether this node's engine is known to have an image that it cannot save whole. Docker 28 says
// so itself; with an older engine, only a save shows it.
func (x *Exchange) isIncomplete(ctx context.Context, id string) bool {
	image, err := x.cfg.Engine.ImageInspect(ctx, id, client.ImageInspectWithManifests(true))
	if err != nil || len(image.Manifests) == 0 {
		return x.incomplete.has(id)
	}
	return !slices.ContainsFunc(image.Manifests, func(m dockerimage.ManifestSummary) bool {
		return m.Available && m.Kind != dockerimage.ManifestKindAttestation
	})
}
