package executor

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/agent/backup/scratch"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/state"
)

// A trial is the container in which `backup --verify` starts a database. It looks like the container of a task that is
// not assigned, so the worker removes it when the node starts after a crash. It has none of a service's labels, so no
// command, log or metric counts it as one of the service's tasks.

// trialCaps are the added capabilities that a trial keeps: those for changing to the database's user, and for tuning.
var trialCaps = []string{
	"CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "IPC_LOCK", "KILL", "NET_BIND_SERVICE", "SETGID",
	"SETPCAP", "SETUID", "SYS_CHROOT", "SYS_NICE", "SYS_RESOURCE",
}

// trial implements scratch.Container.
type trial struct {
	c    *controller
	spec *swarm.ContainerSpec
	id   string // of the container
}

// PrepareTrial implements scratch.Config.Prepare: it fetches the database's image, and creates nothing.
func (e Helpers) PrepareTrial(ctx context.Context, d verify.Database) (scratch.Container, error) {
	t := d.Task
	t.Task.ID = state.NewID()
	t.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: network.NetworkNone}}
	if err := checkSpec(t); err != nil {
		return nil, err
	}
	c := e.controller(t)
	c.name = "meshswarm-verify-" + c.id
	c.content = &contentSource{api: e.engine.api, images: e.images,
		get: func(_ context.Context, _ string, _ state.Kind, id string) ([]byte, state.ContentForm, error) {
			content, ok := d.Contents[id]
			if !ok {
				return nil, state.PlainContent, fs.ErrNotExist
			}
			if content.Template {
				return content.Data, state.TemplateContent, nil
			}
			return content.Data, state.PlainContent, nil
		}}
	spec, err := c.expand(ctx)
	if err != nil {
		return nil, err
	}
	hasSubpath := func(m mount.Mount) bool { return m.VolumeOptions != nil }
	if slices.ContainsFunc(d.Mounts, hasSubpath) && !e.engine.hasSubpaths() {
		return nil, errors.New("it mounts a subpath of a volume, which needs an engine with API 1.45")
	}
	c.image, err = c.images.fetch(ctx, imagecopy.Name(spec.Image), t.RegistryAuth)
	return &trial{c: c, spec: spec}, err
}

// Create implements scratch.Container.
func (t *trial) Create(ctx context.Context, volumes []mount.Mount, memory int64) error {
	c, spec := t.c, t.spec
	info, err := c.engine.info(ctx)
	if err != nil {
		return err
	}
	if err := c.checkEngine(spec, info); err != nil {
		return err
	}
	spec.Mounts = slices.DeleteFunc(slices.Clone(spec.Mounts), func(m mount.Mount) bool {
		return m.Type != mount.TypeTmpfs
	})
	spec.Mounts = append(spec.Mounts, volumes...)
	if len(spec.Secrets)+len(spec.Configs) > 0 { // their files are in the sandbox's memory
		if err := c.sandbox.ensure(ctx, spec, nil); err != nil {
			return err
		}
	}
	content, err := c.writeContent(ctx, spec)
	if err != nil {
		return err
	}
	cfg, host := c.containerConfig(spec), c.hostConfig(spec)
	cfg.Labels = c.owner.taskLabels(c.id)
	cfg.Tty, cfg.OpenStdin = false, false
	program, err := c.addSecretVariables(ctx, spec, cfg)
	if err != nil {
		return err
	}
	c.joinOwnNetwork(network.NetworkNone, spec, cfg, host)
	host.ExtraHosts = []string{c.task.Task.ServiceName + ":127.0.0.1"}
	if stack := c.task.ServiceLabels[state.LabelStack]; stack != "" { // a health check may use the short name
		host.ExtraHosts = append(host.ExtraHosts, strings.TrimPrefix(host.ExtraHosts[0], stack+"_"))
	}
	if cfg.Hostname == "" { // some servers look up their own name, and RabbitMQ names its directory after it
		cfg.Hostname = "localhost"
	} else {
		host.ExtraHosts = append(host.ExtraHosts, cfg.Hostname+":127.0.0.1")
	}
	mountEtcFiles(host, append(content, program...), info.Info)
	confineTrial(host, info, memory)
	made, err := c.createAdapted(ctx, cfg, host, info, func() (container.CreateResponse, error) {
		return c.engine.api.ContainerCreate(context.WithoutCancel(ctx), cfg, host, nil, nil, c.name)
	})
	t.id = made.ID
	return wrap("create container", err)
}

// confineTrial makes a container give way to the node's tasks.
func confineTrial(host *container.HostConfig, info Engine, memory int64) {
	host.CapAdd = slices.DeleteFunc(slices.Clone(host.CapAdd), func(name string) bool {
		return !slices.Contains(trialCaps, strings.TrimPrefix(strings.ToUpper(name), "CAP_"))
	})
	host.LogConfig = container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "1m"}}
	host.OomScoreAdj = oomscore.First
	if info.MemoryLimit {
		if host.MemorySwap > 0 { // that limit includes the memory
			host.MemorySwap += memory - host.Memory
		} else {
			host.MemorySwap = 0
		}
		host.Memory = memory
	}
	if info.CPUCfsQuota && host.NanoCPUs == 0 {
		host.NanoCPUs = int64(max(info.NCPU, 1)) * 1e9 / 2
	}
}

// Start implements scratch.Container.
func (t *trial) Start(ctx context.Context) error { return t.c.containers.start(ctx, t.id) }

// State implements scratch.Container.
func (t *trial) State(ctx context.Context) (*container.State, error) {
	found, err := t.c.inspect(ctx)
	if err != nil {
		return nil, err
	} else if found == nil {
		return nil, errGone
	}
	return found.State, nil
}

// Check implements scratch.Container. It runs the health check itself, because Podman's engine does not.
func (t *trial) Check(ctx context.Context) (bool, error) {
	found, err := t.c.containers.inspect(ctx, t.id)
	if err != nil {
		return true, err
	}
	check := found.Config.Healthcheck
	if check == nil || len(check.Test) < 2 {
		return false, nil
	}
	command := check.Test[1:]
	if check.Test[0] == "CMD-SHELL" {
		command = append([]string{"/bin/sh", "-c"}, command...)
	}
	return true, t.Exec(ctx, command)
}

// Exec implements scratch.Container.
func (t *trial) Exec(ctx context.Context, command []string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return t.c.containers.runProcess(ctx, t.id, container.ExecOptions{Cmd: command}, quoteBoth)
}

// Read implements scratch.Container.
func (t *trial) Read(ctx context.Context, path string) ([]byte, error) {
	body, _, err := t.c.engine.api.CopyFromContainer(ctx, t.id, path)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	archive := tar.NewReader(body)
	if _, err := archive.Next(); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(archive, 8<<10))
}

// Changed implements scratch.Container.
func (t *trial) Changed(ctx context.Context, path string) (time.Time, error) {
	stat, err := t.c.engine.api.ContainerStatPath(ctx, t.id, path)
	return stat.Mtime, err
}

// Output implements scratch.Container.
func (t *trial) Output(ctx context.Context) string {
	body, err := t.c.engine.api.ContainerLogs(ctx, t.id,
		container.LogsOptions{ShowStdout: true, ShowStderr: true, Tail: "200"})
	if err != nil {
		return ""
	}
	defer body.Close()
	var out bytes.Buffer
	_, _ = stdcopy.StdCopy(&out, &out, io.LimitReader(body, 1<<20)) // a part is better than nothing
	return out.String()
}

// Remove implements scratch.Container.
func (t *trial) Remove(ctx context.Context) error {
	if t.id != "" { // first, so that the node does not keep its output as a task's log
		if err := t.c.containers.remove(ctx, t.id); err != nil {
			return err
		}
	}
	return t.c.remover.remove(ctx, t.c.id)
}
