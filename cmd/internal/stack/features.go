package stack

import (
	"context"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// askLevel finds out what the swarm supports, once for each command. So all steps of a deploy agree, even if the last
// node is upgraded meanwhile.
func (o *Options) askLevel(ctx context.Context, node *client.Client, stack string) error {
	if o.level != 0 {
		return nil
	}
	level, err := ownapi.New(node).Level(ctx)
	if err != nil {
		return err
	}
	o.level = level
	return nil
}

// supports reports whether the swarm has a feature.
func (plan *stackPlan) supports(f *feature.Feature) bool { return f.At(plan.o.level) }
