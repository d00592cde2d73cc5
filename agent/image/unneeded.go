package image

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	dockerimage "github.com/docker/docker/api/types/image"
)

var errInDoubt = errors.New("no image is removed while a manager does not answer or has no leader, because a service " +
	"or a rollback may need it: `meshswarm image rm` on the node removes single ones")

// Unneeded returns the engine's images that no container uses, and that no service and no deploy in the history needs.
// fetched has those that Collect removes in time, and others the rest. It fails unless all managers answer.
func (x *Exchange) Unneeded(ctx context.Context) (fetched, others []dockerimage.Summary, _ error) {
	if x.needed(ctx, nil) { // only doubt makes an image without keys needed
		return nil, nil, errInDoubt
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
		case slices.ContainsFunc(containers, usesImage), x.needed(ctx, was.keys(i)):
		case recorded && !was.adopted(i):
			fetched = append(fetched, listed)
		default:
			others = append(others, listed)
		}
	}
	return fetched, others, nil
}
