package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/secrets/secretenv"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// secretEnvFile is the copy of the node's binary in the data directory. The engine may not reach the original.
const secretEnvFile = "secret-env"

// secretEnvBinary copies the node's binary to secretEnvFile, which tasks mount to get secrets as environment variables.
// Each process of the node writes it once, when the first task needs it. Running containers keep the file that it
// replaces.
type secretEnvBinary struct {
	original string // the node's binary
	path     string // of the copy

	mu      sync.Mutex
	written bool
}

func (b *secretEnvBinary) ensure() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, err := os.Stat(b.path); err == nil && b.written {
		return nil
	}
	from, err := os.Open(b.original)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(b.path + ".tmp")
	if err != nil {
		return err
	}
	defer os.Remove(to.Name()) // gone after the rename
	_, err = io.Copy(to, from)
	if err := errors.Join(err, to.Chmod(0o755), to.Close()); err != nil {
		return err
	}
	err = os.Rename(to.Name(), b.path)
	b.written = err == nil
	return err
}

// checkSecretVariables refuses secrets that an environment variable cannot hold. files is the result of contentFiles,
// with the data filled in.
func checkSecretVariables(spec *swarm.ContainerSpec, files []*contentFile) error {
	variables, err := state.SecretVariables(spec)
	for _, v := range variables {
		if _, err := secretenv.Value(v.Name, files[slices.Index(spec.Secrets, v.Secret)].data); err != nil {
			return err
		}
	}
	return err
}

// addSecretVariables wraps the container's command and health check in secretenv, if the task gets secrets as
// environment variables. It returns the mount of the binary that runs secretenv.
func (c *controller) addSecretVariables(
	ctx context.Context, spec *swarm.ContainerSpec, cfg *container.Config,
) ([]mount.Mount, error) {
	variables, err := state.SecretVariables(spec)
	if err != nil || len(variables) == 0 {
		return nil, err
	}
	for _, v := range variables {
		file, err := state.SecretPath(v.Secret)
		if err != nil {
			return nil, err
		}
		cfg.Env = append(cfg.Env, secretenv.Variable(v.Name, file))
	}
	image, err := c.engine.imageConfig(ctx, c.image.name)
	if err != nil {
		return nil, wrap("read the image's command", err)
	}
	command := commandOf(cfg, image)
	if len(command) == 0 {
		return nil, reason.Errorf("neither the service nor its image has a command")
	}
	cfg.Entrypoint, cfg.Cmd = secretenv.Command(nil), command
	cfg.Healthcheck = checkWithVariables(cfg.Healthcheck, image)
	if err := c.secretEnv.ensure(); err != nil {
		return nil, fmt.Errorf("copy the program that sets secrets as variables: %w", err)
	}
	return []mount.Mount{{Type: mount.TypeBind, Source: c.secretEnv.path, Target: secretenv.Path, ReadOnly: true}}, nil
}

// commandOf returns the command line that Docker would run. An entrypoint in cfg also discards the image's CMD, and the
// entrypoint [""] means none.
func commandOf(cfg *container.Config, image *dockerspec.DockerOCIImageConfig) []string {
	entrypoint, args := []string(cfg.Entrypoint), []string(cfg.Cmd)
	if len(entrypoint) == 0 && len(args) == 0 {
		args = image.Cmd
	}
	if entrypoint == nil {
		entrypoint = image.Entrypoint
	}
	if slices.Equal(entrypoint, []string{""}) {
		entrypoint = nil
	}
	return slices.Concat(entrypoint, args)
}

// checkWithVariables returns the container's health check, or else the image's, wrapped in secretenv so that it sees
// the secret variables.
func checkWithVariables(own *container.HealthConfig, image *dockerspec.DockerOCIImageConfig) *container.HealthConfig {
	var h container.HealthConfig
	if own != nil {
		h = *own
	}
	if inherited := image.Healthcheck; inherited != nil && len(h.Test) == 0 {
		h.Test = inherited.Test
		h.Interval = cmp.Or(h.Interval, inherited.Interval)
		h.Timeout = cmp.Or(h.Timeout, inherited.Timeout)
		h.StartPeriod = cmp.Or(h.StartPeriod, inherited.StartPeriod)
		h.Retries = cmp.Or(h.Retries, inherited.Retries)
	}
	runsCommand := len(h.Test) >= 2 && (h.Test[0] == "CMD" || h.Test[0] == "CMD-SHELL")
	if !runsCommand {
		return own
	}
	command := h.Test[1:]
	if h.Test[0] == "CMD-SHELL" {
		shell := image.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		command = slices.Concat(shell, command)
	}
	h.Test = append([]string{"CMD"}, secretenv.Check(command)...)
	return &h
}
