package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/upload"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// builtinID is the ID in the info of the built-in engine.
const builtinID = "meshswarm"

// Build is a build that has been checked, and whose local files are listed.
type Build struct {
	// ID is the build ID in the request. It may be empty.
	ID string
	// Stack and Service name what a deploy builds for. Other builds leave them empty.
	Stack, Service string

	architecture string // of the engine
	spec         *compose.Build
	context      *buildContext
	clones       bool   // Run has to clone a context first
	sent         string // see SentInputs
}

// NewBuild reads the Dockerfile and lists the files of a build. It refuses what the engine would not honour, with all
// problems joined by errors.Join. It contacts no Git server.
func NewBuild(b *compose.Build, engine system.Info) (*Build, error) {
	made, problems := &Build{spec: b, architecture: engine.Architecture}, checkBuild(b, engine)
	if engine.ID == builtinID {
		for _, from := range append(slices.Sorted(maps.Values(b.Contexts)), b.Context) {
			if isRemote(from) && (from == b.Context || !strings.HasPrefix(from, compose.ImageContext)) {
				_, err := newGitContext(from)
				made.clones, problems = true, append(problems, err)
			}
		}
	}
	var err error
	if !isRemote(b.Context) {
		made.context, err = newBuildContext(b, engine.ID == builtinID)
	}
	if err := errors.Join(append(problems, err)...); err != nil {
		return nil, err
	}
	return made, nil
}

// checkBuild returns the problems of a build's options. Some of the errors may be nil.
func checkBuild(b *compose.Build, engine system.Info) (problems []error) {
	refuse := func(given bool, format string, args ...any) {
		if given {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	refuse(len(b.Missing) > 0, "not supported: %s; remove that, or build the image with docker and deploy with "+
		"--no-build", strings.Join(b.Missing, ", "))
	refuse(len(b.Problems) > 0, "%s", strings.Join(b.Problems, "; "))
	for _, tag := range buildTags(b) {
		named, err := reference.ParseNormalizedNamed(tag)
		_, pinned := named.(reference.Digested)
		refuse(err != nil, "%q is not a valid image name: %w", tag, err)
		refuse(pinned, "%s has a digest, and cannot be built: remove the digest", tag)
	}
	if engine.ID != builtinID {
		refuse(len(b.Contexts) > 0, "build.additional_contexts needs a node with the built-in engine: build the image "+
			"there or with docker")
		refuse(b.Memory != 0, "--memory needs a node with the built-in engine: Docker's BuildKit ignores it")
		refuse(b.Inline != "" && isRemote(b.Context), "a context at a URL needs its own Dockerfile: clone or unpack it")
		return problems
	}
	refuse(!slices.Contains([]string{"", "default", "none"}, b.Network), "build.network: %s: a build on the built-in "+
		"engine reaches only the outside; write none, or remove the key", b.Network)
	return append(problems, checkPlatform(b, engine))
}

func checkPlatform(b *compose.Build, engine system.Info) error {
	if b.Platform == "" {
		return nil
	}
	want, err := platforms.Parse(b.Platform)
	if !strings.Contains(b.Platform, "/") {
		want.OS = "linux" // not that of the machine with the command
	}
	has := platforms.Normalize(ocispec.Platform{OS: "linux", Architecture: engine.Architecture})
	if err == nil && (want.OS != has.OS || want.Architecture != has.Architecture) {
		err = fmt.Errorf("node %s is %s, and cannot build for %s: name a node of that architecture with --host",
			engine.Name, platforms.Format(has), b.Platform)
	}
	return err
}

func buildTags(b *compose.Build) []string {
	if b.Tag == "" {
		return b.Tags
	}
	return append([]string{b.Tag}, b.Tags...)
}

func isRemote(from string) bool {
	return strings.Contains(from, "://") || strings.HasPrefix(from, "git@") || strings.HasPrefix(from, "github.com/")
}

// Run builds the image on the node, and returns its ID. The node ends the build when ctx ends.
func (b *Build) Run(ctx context.Context, p *command.Program, node *client.Client, quiet bool) (string, error) {
	s, c, out := b.spec, b.context, p.Out
	if quiet {
		out = io.Discard
	}
	plan, err := b.prepare(ctx, node)
	if err != nil {
		return "", err
	}
	if b.clones {
		dir, err := os.MkdirTemp("", "meshswarm-build-")
		if err != nil {
			return "", err
		}
		defer os.RemoveAll(dir)
		if c, err = cloneContexts(ctx, *s, dir, out); err != nil {
			return "", err
		}
	}
	options := build.ImageBuildOptions{
		Tags: buildTags(s), Dockerfile: s.Dockerfile, Target: s.Target, NetworkMode: s.Network, Platform: s.Platform,
		CacheFrom: s.CacheFrom, ExtraHosts: s.ExtraHosts, BuildArgs: s.Args, Labels: s.Labels, NoCache: s.NoCache,
		PullParent: s.Pull, ShmSize: s.ShmSize, Ulimits: s.Ulimits, AuthConfigs: loginsFor(p, s, c),
		Memory: s.Memory, Remove: true, ForceRemove: true, Version: build.BuilderBuildKit, BuildID: b.ID,
	}
	if c == nil || !c.builtin {
		id, end, err := openSession(ctx, node, s.Secrets, options.AuthConfigs)
		if err == nil {
			options.SessionID = id
			defer end()
		} else if len(s.Secrets) > 0 { // Podman has no sessions, and takes the logins from the request
			return "", fmt.Errorf("the node's engine does not support build secrets, which need Docker or the "+
				"built-in engine: %w", err)
		}
	}
	if c == nil {
		options.RemoteContext = s.Context
		return sendBuild(ctx, node, nil, options, out)
	}
	options.Dockerfile = c.dockerfile
	for _, note := range c.keyNotes {
		fmt.Fprintln(p.Err, "note:", output.OneLine(note))
	}
	fmt.Fprintf(out, "Sending the context: %s\n", units.HumanSize(float64(c.size)))

	var id string
	write := func(w io.Writer) error { return b.write(w, c) }
	archive := delta.Archive{Write: write, Private: c.secretsEnd()}
	refused, unwritten := plan.Send(archive, func(body io.Reader) (err error) {
		id, err = sendBuild(ctx, node, body, options, out)
		return err
	})
	if unwritten != nil {
		return "", unwritten
	}

	c.noteLineEndings(p.Err, refused)
	return id, cmp.Or(ctx.Err(), refused)
}

// write writes the archive of a context, and notes the hash of what it has written.
func (b *Build) write(w io.Writer, c *buildContext) error {
	sum := b.newInputsHash()
	err := c.write(w, sum)
	if err == nil && sum != nil {
		b.sent = sum.String()
	}
	return err
}

// prepare has the node get the base images. Meanwhile it asks what the node has of the context, which so costs no time.
func (b *Build) prepare(ctx context.Context, node *client.Client) (upload.Plan, error) {
	var providing errgroup.Group
	providing.Go(func() error { return b.provideBases(ctx, node) })

	var plan upload.Plan
	switch {
	case b.context != nil:
		plan = upload.NewPlan(ctx, node, b.uploadKey(), b.context.size)
	case b.clones:
		plan = upload.NewPlan(ctx, node, b.uploadKey(), maxContextBytes)
	}
	return plan, providing.Wait()
}

// uploadKey names the context by what stays the same in another checkout: the service, or else the image's repository.
func (b *Build) uploadKey() delta.Key {
	if b.Service != "" {
		return delta.Key{Stack: b.Stack, Name: "service " + b.Service}
	}

	tags := buildTags(b.spec)
	if len(tags) == 0 {
		return delta.Key{Name: "image"}
	}
	named, _ := reference.ParseNormalizedNamed(tags[0]) // NewBuild has checked it
	return delta.Key{Stack: imagename.StackOf(tags[0]), Name: "image " + named.Name()}
}

func sendBuild(
	ctx context.Context, node *client.Client, body io.Reader, o build.ImageBuildOptions, out io.Writer,
) (string, error) {
	answer, err := node.ImageBuild(ctx, body, o)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	return buildProgress(answer.Body, out)
}
