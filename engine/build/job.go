package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distribution/reference"
	dockerregistry "github.com/docker/docker/registry"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/engine/build/dockerfile"
	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
)

// job is the one build that is running.
type job struct {
	*Builder
	*request
	out *output
	// bases are the images that the Dockerfile names. held are the functions that release them when the build ends.
	bases map[string]imagestore.Image
	held  []func()
	built map[*dockerfile.Stage]state
	// made has the keys of the steps that this build has begun.
	made  map[string]bool
	proxy proxyenv.BuildProxy
}

// state is a stage after some of its steps.
type state struct {
	// image has the files. It has no ID before the first step from scratch.
	image   imagestore.Image
	history []ocispec.History
}

// run builds the target, and returns its image.
func (j *job) run(ctx context.Context) (digest.Digest, error) {
	switch {
	case !j.publicOnly:
		settings, _ := j.cfg.PullOptions() // an error is about registries, and a pull reports it
		j.proxy = proxyenv.NewBuildProxy(settings.Proxy)
	case j.cfg.Firewall == nil:
		return "", errors.New("this builder cannot confine a build to public addresses")
	default: // the node's proxy would reach private addresses for the build
		j.out.print("Note: RUN and ADD reach only public addresses, without the node's HTTP proxy, because an admin " +
			"has confined this stack")
	}
	variables, proxyNote := j.proxy.Variables(proxyenv.Build{
		Args: j.plan.Args, ExtraHosts: j.limits.ExtraHosts, IsDeployers: j.stack != "",
	})
	j.plan.Proxies = variables
	notes := slices.Concat(j.notes, dockerfile.Notes(j.text))
	if proxyNote != "" && !j.limits.NoNetwork {
		notes = append(notes, proxyNote)
	}
	for _, note := range notes {
		j.out.print("Note: " + note)
	}
	j.plan.Image = func(name string) (dockerspec.DockerOCIImage, error) {
		image, err := j.base(ctx, name)
		return image.Config, err
	}
	stages, err := dockerfile.Plan(j.text, j.plan)
	if err != nil {
		return "", err
	}
	for _, s := range stages {
		for _, step := range s.Steps {
			if err := j.check(step); err != nil {
				return "", &dockerfile.Error{Line: step.Line, Err: err}
			}
		}
	}
	j.built = map[*dockerfile.Stage]state{}
	for _, s := range stages {
		if j.built[s], err = j.stage(ctx, s); err != nil {
			return "", err
		}
	}
	return j.publish(ctx, stages[len(stages)-1])
}

// base returns an image by its name or ID, and keeps it until the build ends.
func (j *job) base(ctx context.Context, name string) (image imagestore.Image, err error) {
	ref, err := reference.ParseAnyReference(name)
	if err != nil {
		return image, fmt.Errorf("%.200q is neither a stage nor the name of an image: %w", name, err)
	}
	if j.stack != "" {
		image, err = j.stackBase(ctx, name, ref)
	} else {
		image, err = j.anyBase(ctx, name, ref)
	}
	if err != nil {
		return image, err
	}
	release, err := j.cfg.Images.Use(image.ID, "of a build")
	if err == nil {
		j.bases[name] = image
		j.held = append(j.held, release)
	}
	return image, err
}

// anyBase returns the store's image with a name or an ID, or else the registry's.
func (j *job) anyBase(ctx context.Context, name string, ref reference.Reference) (imagestore.Image, error) {
	image, err := j.cfg.Images.Get(ref.String())
	suits := err == nil && j.suits(image)
	// The image of another Compose service is a named context, and in no registry.
	local := len(image.RepoDigests) == 0 && slices.Contains(slices.Collect(maps.Values(j.plan.Contexts)), name)
	mustPull := !suits || (j.pull && !local)
	named, isNamed := ref.(reference.Named)
	if !isNamed || !mustPull {
		return image, err
	}
	o, err := j.pullOptions(named)
	if err != nil {
		return imagestore.Image{}, err
	}
	j.out.print("Pulling " + reference.FamiliarString(named))
	return j.cfg.Images.Pull(ctx, named, o, j.out.progress)
}

// suits reports whether this machine can run an image.
func (j *job) suits(image imagestore.Image) bool {
	its := image.Config.Platform
	return its.Architecture == "" || imagestore.Machine(j.plan.Platform).Match(its)
}

// pullOptions returns the settings for an image's registry, with the request's login for it.
func (j *job) pullOptions(ref reference.Named) (imagestore.PullOptions, error) {
	o, err := j.cfg.PullOptions()
	host := reference.Domain(ref)
	for server, login := range j.logins {
		server = dockerregistry.ConvertToHostname(server)
		bothDockerHub := host == dockerregistry.IndexName && server == dockerregistry.IndexHostname
		if server == host || bothDockerHub {
			o.Auth = login
		}
	}
	return o, err
}

// stage runs the steps of a stage.
func (j *job) stage(ctx context.Context, s *dockerfile.Stage) (state, error) {
	st := j.built[s.Base]
	if s.Image != "" {
		st = state{j.bases[s.Image], j.bases[s.Image].Config.History}
	}
	st.history = slices.Clone(st.history)
	total, n := 0, 0
	for _, step := range s.Steps {
		if changesFiles(step) {
			total++
		}
	}
	for _, step := range s.Steps {
		layers := len(st.image.Layers)
		if changesFiles(step) {
			n++
			title := fmt.Sprintf("[%s %d/%d] %s", s.Name, n, total, shortened(step.Text))
			var err error
			if st.image, err = j.step(ctx, st.image, step, title); err != nil {
				return st, &dockerfile.Error{Line: step.Line, Err: fmt.Errorf("%s: %w", shortened(step.Text), err)}
			}
		}
		if step.CreatedBy != "" {
			st.history = append(st.history, ocispec.History{
				Created: cmp.Or(j.epoch, st.image.Config.Created), CreatedBy: step.CreatedBy,
				Comment: "buildkit.dockerfile.v0", EmptyLayer: len(st.image.Layers) == layers,
			})
		}
	}
	return st, nil
}

func changesFiles(step dockerfile.Step) bool { return step.Run != nil || step.Copy != nil }

func shortened(text string) string {
	if short := fmt.Sprintf("%.200s", text); short != text {
		return short + "…"
	}
	return text
}

// publish makes the image of the target, and gives it its names.
func (j *job) publish(ctx context.Context, target *dockerfile.Stage) (digest.Digest, error) {
	st, config := j.built[target], target.Config
	config.Created, config.History = cmp.Or(j.epoch, st.image.Config.Created, new(time.Unix(0, 0).UTC())), st.history
	for i := range config.History { // Docker cannot show an entry without a time
		config.History[i].Created = cmp.Or(config.History[i].Created, config.Created)
	}
	key := keyOf("image", st.image.Layers, config)
	image, found := j.cfg.Images.Cached(key)
	var err error
	if !found {
		j.made[key] = true
		image, err = j.cfg.Images.Extend(ctx, imagestore.Step{Key: key, Parent: st.image.ID, Config: config})
	}
	if err := cmp.Or(err, context.Cause(ctx)); err != nil {
		return "", err
	}
	if j.cfg.Outer != nil {
		return j.exportImage(ctx, image.ID)
	}
	_, err = j.cfg.Images.Publish(ctx, image.ID, j.tags)
	return image.ID, err
}
