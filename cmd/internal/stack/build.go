package stack

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/moby/term"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// buildImages builds the images for which the files have a build section, if --build is given. Without it the services
// use the images that they name.
func buildImages(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options) error {
	var named, unnamed []string
	for i := range stack.Services {
		s := &stack.Services[i]
		switch {
		case s.Build == nil:
		case o.build && o.DryRun:
			fmt.Fprintf(p.Out, "%-6s  %-7s  %s: for service %s, from %s\n", "build", "image", s.Build.Tag, s.Key,
				s.Build.Context)
		case o.build:
			if err := buildImage(ctx, p, node, s, o.Quiet); err != nil {
				return fmt.Errorf("%sservice %s: build %s: %w", at(s), s.Key, s.Build.Tag, err)
			}
		case s.Build.Alone:
			unnamed = append(unnamed, s.Key)
		default:
			named = append(named, s.Key)
		}
	}
	if len(unnamed) > 0 && o.Sealed {
		return fmt.Errorf("%s an image that is not built yet: name one that is there (image: …), or run "+
			"`meshswarm deploy --build`", servicesHave(unnamed))
	}
	if len(unnamed) > 0 {
		return fmt.Errorf("%s an image that is not built yet: deploy with --build, or name an image that is there "+
			"(image: …)", servicesHave(unnamed))
	}
	if len(named) > 0 {
		fmt.Fprintf(p.Err, "note: %s an image to build, and it is used as it is: --build builds it first\n",
			servicesHave(named))
	}
	return nil
}

// servicesHave begins a sentence about services.
func servicesHave(services []string) string {
	if len(services) == 1 {
		return "service " + services[0] + " has"
	}
	return "services " + strings.Join(services, ", ") + " have"
}

// buildImage builds an image on the node's engine. The service gets it under a unique name, so that it is updated if
// the image has changed, and only then.
func buildImage(ctx context.Context, p *command.Program, node *client.Client, s *compose.Service, quiet bool) error {
	b := s.Build
	if len(b.Missing) > 0 {
		return fmt.Errorf("the engine's API does not support %s: build the image with docker, and deploy "+
			"without --build", strings.Join(b.Missing, ", "))
	}
	fmt.Fprintln(p.Out, "Building image", b.Tag)
	options := build.ImageBuildOptions{
		Tags: append([]string{b.Tag}, b.Tags...), Dockerfile: b.Dockerfile, Target: b.Target, NetworkMode: b.Network,
		Platform:  b.Platform,
		CacheFrom: b.CacheFrom, ExtraHosts: b.ExtraHosts, BuildArgs: b.Args, Labels: b.Labels, NoCache: b.NoCache,
		PullParent: b.Pull,
		ShmSize:    b.ShmSize, Remove: true, ForceRemove: true, Isolation: container.IsolationDefault,
		Version: build.BuilderBuildKit,
	}
	var contents io.ReadCloser
	if isRemote(b.Context) {
		options.RemoteContext = b.Context
	} else {
		folder, err := newBuildContext(b)
		if err != nil {
			return err
		}
		options.Dockerfile = folder.dockerfile
		contents = folder.stream()
		defer contents.Close()
	}
	answer, err := node.ImageBuild(ctx, contents, options)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	id, err := buildProgress(p, answer.Body, quiet)
	if err != nil {
		return err
	}
	name, err := uniqueTag(b.Tag, id)
	if err != nil {
		return err
	}
	if err := node.ImageTag(ctx, id, name); err != nil {
		return err
	}
	s.Spec.TaskTemplate.ContainerSpec.Image = name
	return nil
}

// buildProgress prints the engine's messages and returns the image's ID.
func buildProgress(p *command.Program, body io.Reader, quiet bool) (id string, err error) {
	out := output.Allowing(p.Out, output.ProgressCodes)
	if quiet {
		out = io.Discard
	}
	fd, terminal := uintptr(0), false
	if f := output.File(out); f != nil {
		fd, terminal = f.Fd(), term.IsTerminal(f.Fd())
	}
	trace := buildTrace{out: out, begun: map[string]bool{}}
	err = jsonmessage.DisplayJSONMessagesStream(body, out, fd, terminal, func(m jsonmessage.JSONMessage) {
		var step []byte
		if m.ID == "moby.buildkit.trace" && m.Aux != nil && json.Unmarshal(*m.Aux, &step) == nil {
			trace.show(step)
		}
		var made build.Result
		if m.Aux != nil && json.Unmarshal(*m.Aux, &made) == nil && made.ID != "" {
			id = made.ID
		}
	})
	if err == nil && id == "" {
		err = errors.New("the engine did not report the image's ID")
	}
	return id, err
}

// uniqueTag adds the beginning of an image's ID to its tag: shop/web:1 → shop/web:1-3fa9c1d2e4b5.
func uniqueTag(image, id string) (string, error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return "", err
	}
	tagged, ok := reference.TagNameOnly(named).(reference.NamedTagged)
	if !ok {
		return "", fmt.Errorf("%s has a digest, and cannot be built", image)
	}
	_, hash, _ := strings.Cut(id, ":")
	unique, err := reference.WithTag(reference.TrimNamed(named), fmt.Sprintf("%.115s-%.12s", tagged.Tag(), hash))
	if err != nil {
		return "", err
	}
	return reference.FamiliarString(unique), nil
}

func isRemote(from string) bool {
	return strings.Contains(from, "://") || strings.HasPrefix(from, "git@") || strings.HasPrefix(from, "github.com/")
}
