package executor

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// removalPoll is how often containers.remove checks whether the engine has finished a removal.
	removalPoll = 100 * time.Millisecond
	// removalTries is how often it asks an engine that answers with internal errors.
	removalTries = 5
)

// maxUserFile bounds an image's /etc/passwd and /etc/group, in bytes.
const maxUserFile = 1 << 20

// containers finds, starts and removes the engine's containers. It has no state: the engine is always asked.
type containers struct {
	engine        *engineClient
	owner         identity
	log           *slog.Logger
	beforeRemoval func(context.Context, container.Summary) error // Config.BeforeRemoval
}

// list returns the containers of this node: those of one task, or with "" those of all tasks.
func (cs *containers) list(ctx context.Context, taskID string) ([]container.Summary, error) {
	return cs.listWith(ctx, taskID, container.ListOptions{All: true})
}

// running returns the containers of this node's tasks that run or are paused.
func (cs *containers) running(ctx context.Context) ([]container.Summary, error) {
	return cs.listWith(ctx, "", container.ListOptions{})
}

func (cs *containers) listWith(
	ctx context.Context, taskID string, options container.ListOptions,
) ([]container.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f := cs.owner.filter()
	f.Add("label", state.LabelTask)
	if taskID != "" {
		f.Add("label", state.LabelTask+"="+taskID)
	}
	options.Filters = f

	list, err := cs.engine.api.ContainerList(ctx, options)
	list = slices.DeleteFunc(list, func(c container.Summary) bool {
		return !cs.owner.owns(c.Labels, cmp.Or(taskID, c.Labels[state.LabelTask]))
	})
	return list, wrap("list containers", err)
}

// idOf implements Executor.Container.
func (cs *containers) idOf(ctx context.Context, taskID string) (string, error) {
	list, err := cs.list(ctx, taskID)
	if err != nil {
		return "", err
	}
	for _, c := range list {
		if c.Labels[state.LabelSandbox] == "" {
			return c.ID, nil
		}
	}
	return "", fmt.Errorf("task %s: this node has no container of it: %w", taskID, fs.ErrNotExist)
}

// ofTask inspects a task's container. The error is fs.ErrNotExist or errGone if there is none.
func (cs *containers) ofTask(ctx context.Context, taskID string) (*container.InspectResponse, error) {
	id, err := cs.idOf(ctx, taskID)
	if err != nil {
		return nil, err
	}
	found, err := cs.inspectOwn(ctx, id, taskID)
	if err == nil && found == nil {
		return nil, errGone
	}
	return found, err
}

// inspectOwn inspects a container by its name; nil if there is none. A container that is not the task's is an error.
func (cs *containers) inspectOwn(ctx context.Context, name, taskID string) (*container.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, err := cs.inspect(ctx, name)
	switch {
	case cerrdefs.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, wrap("inspect container", err)
	case found.ContainerJSONBase == nil || found.State == nil || found.Config == nil:
		return nil, fmt.Errorf("inspect container %s: the engine's answer is incomplete", name)
	case !cs.owner.owns(found.Config.Labels, taskID):
		return nil, fmt.Errorf("container name %s is taken by a container that is not this task's: "+
			"remove or rename it", name)
	}
	return &found, nil
}

// inspect inspects a container, and asks once more after an internal error. Podman answers with one if the
// container's process exits while it reads the process's control group.
func (cs *containers) inspect(ctx context.Context, id string) (container.InspectResponse, error) {
	found, err := cs.engine.api.ContainerInspect(ctx, id)
	if cerrdefs.IsInternal(err) {
		return cs.engine.api.ContainerInspect(ctx, id)
	}
	return found, err
}

func (cs *containers) start(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	err := cs.engine.api.ContainerStart(ctx, id, container.StartOptions{})
	cs.engine.noteMissingSysctl(err) // in the network "none"; the next task runs without it
	return wrap("start container", err)
}

// remove removes a container with its anonymous volumes, running or not. If the engine is already removing it,
// for a node that was stopped meanwhile or for a user, it waits until that is done. It also tries again after an
// internal error: Podman answers with one if the container's process exits just before it is killed.
func (cs *containers) remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for tries := 1; ; tries++ {
		err := cs.engine.api.ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true})
		switch {
		case err == nil, cerrdefs.IsNotFound(err):
			return nil
		case cerrdefs.IsInternal(err) && tries < removalTries:
		case !cerrdefs.IsConflict(err):
			return wrap("remove container", err)
		}
		if ctxtime.Sleep(ctx, removalPoll) != nil {
			return worker.Temporary(wrap("remove container", err))
		}
	}
}

// discard removes a temporary container, even if ctx has ended. A failure is only logged: the container has a task's
// labels, so it is removed later with that task or as a leftover.
func (cs *containers) discard(ctx context.Context, id string) {
	if err := cs.remove(context.WithoutCancel(ctx), id); err != nil {
		cs.log.Warn("remove a helper's container", "container", id, "err", err)
	}
}

// keepLog lets the node copy the rest of a container's log. After an error, the caller must not remove the container.
func (cs *containers) keepLog(ctx context.Context, c container.Summary) error {
	if cs.beforeRemoval == nil {
		return nil
	}
	if err := cs.beforeRemoval(ctx, c); err != nil {
		return worker.Temporary(fmt.Errorf("keep the container's log: %w", err))
	}
	return nil
}

// publisher implements Executor.Publisher.
func (cs *containers) publisher(ctx context.Context, protocol string, port uint16) string {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f := filters.NewArgs(filters.Arg("publish", fmt.Sprintf("%d/%s", port, protocol)))
	list, err := cs.engine.api.ContainerList(ctx, container.ListOptions{Filters: f})
	if err != nil || len(list) == 0 || len(list[0].Names) == 0 {
		return ""
	}
	return strings.TrimPrefix(list[0].Names[0], "/")
}

// runningUser returns the name of a running or paused container that mounts the volume with this engine name, or "".
func (cs *containers) runningUser(ctx context.Context, name string) (string, error) {
	return cs.runningWith(ctx, func(m container.MountPoint) bool { return m.Name == name })
}

// runningWriter is runningUser without readers, such as the container that follows a database's WAL.
func (cs *containers) runningWriter(ctx context.Context, name string) (string, error) {
	return cs.runningWith(ctx, func(m container.MountPoint) bool { return m.Name == name && m.RW })
}

func (cs *containers) runningWith(ctx context.Context, matches func(container.MountPoint) bool) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := cs.engine.api.ContainerList(ctx, container.ListOptions{})
	for _, c := range list {
		if slices.ContainsFunc(c.Mounts, matches) {
			return cmp.Or(strings.TrimPrefix(strings.Join(c.Names, ", "), "/"), c.ID), nil
		}
	}
	return "", wrap("list containers", err)
}

// hasHealthCheck implements Executor.HasHealthCheck.
func (cs *containers) hasHealthCheck(ctx context.Context, taskID string) (bool, error) {
	found, err := cs.ofTask(ctx, taskID)
	if err != nil {
		return false, err
	}
	return found.State.Running && healthOf(found.State) != nil, nil
}

// unnamedVolumes implements Executor.UnnamedVolumes.
func (cs *containers) unnamedVolumes(ctx context.Context, taskID string) (names []string, err error) {
	found, err := cs.ofTask(ctx, taskID)
	if err != nil {
		return nil, err
	}
	for _, m := range found.Mounts {
		if unnamed(m) {
			names = append(names, m.Name)
		}
	}
	return names, nil
}

// hasFiles reports whether a container has a non-empty directory at a path.
func (cs *containers) hasFiles(ctx context.Context, id, at string) (bool, error) {
	archive, _, err := cs.engine.api.CopyFromContainer(ctx, id, at+"/.")
	if cerrdefs.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, wrap("read "+at, err)
	}
	defer archive.Close()
	entries := tar.NewReader(archive)
	for {
		h, err := entries.Next()
		switch {
		case err == io.EOF:
			return false, nil
		case err != nil:
			return false, err
		case path.Clean("/"+h.Name) != "/":
			return true, nil
		}
	}
}

// readUserFile reads a container's list of users or groups. A missing one is empty.
func (cs *containers) readUserFile(ctx context.Context, id, file string) ([]byte, error) {
	archive, info, err := cs.engine.api.CopyFromContainer(ctx, id, file)
	if err == nil && info.LinkTarget != "" {
		archive.Close()
		archive, _, err = cs.engine.api.CopyFromContainer(ctx, id, info.LinkTarget)
	}
	if cerrdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, wrap("read "+file, err)
	}
	defer archive.Close()
	r := tar.NewReader(archive)
	if _, err := r.Next(); err != nil {
		return nil, wrap("read "+file, err)
	}
	return io.ReadAll(io.LimitReader(r, maxUserFile))
}

// sandboxesLast is a comparison function that sorts sandboxes after all other containers.
func sandboxesLast(a, b container.Summary) int {
	return cmp.Compare(a.Labels[state.LabelSandbox], b.Labels[state.LabelSandbox])
}

// nameOf returns a container's name, or else its ID.
func nameOf(c container.Summary) string {
	if len(c.Names) == 0 {
		return c.ID
	}
	return strings.TrimPrefix(c.Names[0], "/")
}
