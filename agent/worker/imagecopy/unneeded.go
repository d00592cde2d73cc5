package imagecopy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	dockerimage "github.com/docker/docker/api/types/image"
)

var errInDoubt = cerrdefs.ErrUnavailable.WithMessage("the swarm's images stay while a manager does not answer or has " +
	"no leader, because a service or a rollback may need them: `meshswarm image rm` on the node removes single ones")

// Unneeded returns the engine's images that no container uses, and that no service and no deploy in the history needs.
// fetched has those that Collect removes in time, and others the rest. Unless all managers answer, the error is
// ErrUnavailable, and others has only images that the swarm has neither fetched nor recorded.
func (x *Exchange) Unneeded(ctx context.Context) (fetched, others []dockerimage.Summary, doubt error) {
	if x.isInDoubt(ctx) {
		doubt = errInDoubt
	}
	f := x.cfg.Fetched
	list, err := f.Engine.ImageList(ctx, dockerimage.ListOptions{})
	if err != nil {
		return nil, nil, fmt.Errorf("list images: %w", err)
	}
	containers, err := f.Engine.ContainerList(ctx, container.ListOptions{All: true})
	if err != nil {
		return nil, nil, fmt.Errorf("list containers: %w", err)
	}
	record, err := f.update(nil)
	if err != nil {
		return nil, nil, err
	}
	for _, listed := range list {
		i, err := f.Engine.ImageInspect(ctx, listed.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, nil, fmt.Errorf("image %s: %w", listed.ID, err)
		}
		usesImage := func(c container.Summary) bool { return c.ImageID != "" && strings.HasSuffix(i.ID, c.ImageID) }
		was, recorded := record[i.ID]
		if !recorded {
			was.Name = i.ID
		}
		listed.RepoTags, listed.RepoDigests = i.RepoTags, i.RepoDigests // older engines list "<none>"
		switch {
		case slices.ContainsFunc(containers, usesImage):
		case doubt != nil:
			if needed, _ := x.cfg.Needs(was.keys(i)); !needed && !recorded && x.recorded(i.ID) == nil {
				others = append(others, listed)
			}
		case x.needed(ctx, was.keys(i)):
		case recorded && !was.adopted(i):
			fetched = append(fetched, listed)
		default:
			others = append(others, listed)
		}
	}
	return fetched, others, doubt
}
