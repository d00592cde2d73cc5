package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/platforms"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// noteArchitecture tells the user if the images that were built keep their services off some nodes.
func noteArchitecture(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options,
	builder string,
) {
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return // a note must not fail the deploy, whose next request reports the cause
	}
	var built []string
	for i := range stack.Services {
		if s := &stack.Services[i]; !o.leavesOut(s) && o.sourceOf(s) == fromBuild {
			built = append(built, s.Key)
		}
	}
	if note := architectureNote(built, builder, nodes); note != "" {
		o.note(p, "%s", note)
	}
}

// architectureNote returns the note for services whose images are for one architecture, or "" if all nodes that take
// tasks have that architecture.
func architectureNote(services []string, architecture string, nodes []swarm.Node) string {
	architecture = goArchitecture(architecture)
	var others []string
	for _, n := range nodes {
		has := n.Description.Platform.Architecture
		if has != "" && goArchitecture(has) != architecture && n.Spec.Availability != swarm.NodeAvailabilityDrain {
			others = append(others, n.Description.Hostname)
		}
	}
	if len(others) == 0 {
		return ""
	}
	slices.Sort(others)
	return fmt.Sprintf("%s an image that was built for %s only, which keeps tasks and copies of their volumes "+
		"off %s: to use all nodes, push a multi-platform image to a registry", servicesHave(services), architecture,
		enumerate(others))
}

// goArchitecture returns the name that images use for an architecture. Nodes report uname's name.
func goArchitecture(name string) string {
	return platforms.Normalize(ocispec.Platform{OS: "linux", Architecture: name}).Architecture
}
