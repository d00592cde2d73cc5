package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/logs/tasklog"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// Sandboxes and shims run the binary that started them, however often their node is upgraded. A node works only with
// those of 0.5 and later, which speak today's protocols. The others are called old here.

const (
	// engineTimeout bounds a request to the engine, apart from a container's grace period.
	engineTimeout = 30 * time.Second
	// defaultGrace is the grace period, in seconds, of a container that has none or an unlimited one.
	defaultGrace = 10
)

// Docker's labels on the container of a service's task.
const (
	labelService  = "com.docker.swarm.service.name"
	labelTaskName = "com.docker.swarm.task.name"
)

// CheckContainers returns an error that names the services and other containers that prevent a live upgrade of a node,
// because an old version started them. It only reads, so the node's agent may be running.
func CheckContainers(ctx context.Context, dataDir string, engine *client.Client) error {
	groups, err := oldGroups(ctx, dataDir, engine)
	if err != nil {
		return err
	}

	var services, others []string
	for _, g := range groups {
		for _, c := range g {
			switch {
			case isTask(c):
				services = append(services, c.Labels[labelService])
			case !isSandbox(c):
				others = append(others, nameOf(c))
			}
		}
	}

	var problems []string
	if len(services) > 0 {
		problems = append(problems, "an old version started the tasks of "+sortedList(services)+
			": replace them with `meshswarm service update --force SERVICE`")
	}
	if len(others) > 0 {
		problems = append(problems, "an old version started the containers "+sortedList(others)+
			": stop them, and start them again")
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}

func sortedList(names []string) string {
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

// StopOldContainers stops the node's old containers as a reboot does. Call it before the node resumes its tasks, which
// then count as interrupted. Nothing is removed, so the node can still save their unnamed volumes
// (agent/worker/executor).
func StopOldContainers(ctx context.Context, dataDir string, engine *client.Client, log *slog.Logger) error {
	groups, err := oldGroups(ctx, dataDir, engine)
	if err != nil {
		return err
	}

	// A task counts as interrupted only if its sandbox ends soon after it, so no group waits for another.
	return forAll(groups, func(g group) error {
		log.Info("stop containers that an old version started", "containers", g.names())
		return g.reboot(ctx, engine, log)
	})
}

// forAll calls f for all items concurrently.
func forAll[T any](items []T, f func(T) error) error {
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { errs[i] = f(item) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// group is the running containers that share a network namespace or a task, such as a task's container and its sandbox.
// They can only be replaced together.
type group []container.Summary

// oldGroups returns the groups of a node that have an old container. An engine that is not running has none.
func oldGroups(ctx context.Context, dataDir string, engine *client.Client) ([]group, error) {
	if !mayHaveContainers(dataDir) {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	running, err := engine.ContainerList(ctx, container.ListOptions{})
	if client.IsErrConnectionFailed(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for containers of old versions: %w", err)
	}

	var groups []group
	for {
		i := slices.IndexFunc(running, func(c container.Summary) bool { return isOld(dataDir, c) })
		if i < 0 {
			return groups, nil
		}
		var g group
		g, running = takeGroup(running, i)
		groups = append(groups, g)
	}
}

// mayHaveContainers reports whether a node has any sandbox, or any container in its built-in engine.
func mayHaveContainers(dataDir string) bool {
	sandboxes, _ := os.ReadDir(filepath.Join(dataDir, datadir.Sandboxes))
	builtin, _ := os.ReadDir(builtinContainers(dataDir))
	return len(sandboxes)+len(builtin) > 0
}

func builtinContainers(dataDir string) string { return filepath.Join(dataDir, datadir.Engine, "c") }

// takeGroup splits a list into the group of one of its containers, and the rest.
func takeGroup(all []container.Summary, first int) (g group, rest []container.Summary) {
	g = group{all[first]}
	rest = slices.Delete(all, first, first+1)
	for i := 0; i < len(g); i++ {
		member := g[i]
		rest = slices.DeleteFunc(rest, func(c container.Summary) bool {
			belongs := joins(c, member) || joins(member, c) || isSandboxOf(c, member) || isSandboxOf(member, c)
			if belongs {
				g = append(g, c)
			}
			return belongs
		})
	}
	return g, rest
}

// joins reports whether c runs in the network namespace of owner.
func joins(c, owner container.Summary) bool {
	target := container.NetworkMode(c.HostConfig.NetworkMode).ConnectedContainer()
	return target != "" && (target == owner.ID || target == nameOf(owner))
}

func isSandboxOf(box, c container.Summary) bool {
	return isSandbox(box) && isTask(c) && box.Labels[state.LabelSandbox] == c.Labels[state.LabelTask]
}

func isSandbox(c container.Summary) bool { return c.Labels[state.LabelSandbox] != "" }

// isTask reports whether a container is that of a service's task. The labels alone may come from a committed image.
func isTask(c container.Summary) bool {
	return c.Labels[state.LabelTask] != "" && c.Labels[labelTaskName] == nameOf(c)
}

func nameOf(c container.Summary) string {
	if len(c.Names) == 0 {
		return c.ID
	}
	return strings.TrimPrefix(c.Names[0], "/")
}

// isOld reports whether a container belongs to the node of a data directory, and is old. It goes by what every later
// version stores, so a file that cannot be read proves nothing.
func isOld(dataDir string, c container.Summary) bool {
	if hasOldShim(filepath.Join(builtinContainers(dataDir), fmt.Sprintf("%.12s", c.ID))) {
		return true
	}
	if !isSandbox(c) && !isTask(c) {
		return false
	}

	// Other nodes may use the same engine. Only this node's tasks have a directory here.
	var spec sandbox.Spec
	dir := filepath.Join(dataDir, datadir.Sandboxes, filepath.Base(c.Labels[state.LabelTask]))
	if jsonfile.Read(filepath.Join(dir, sandbox.SpecFile), &spec) != nil {
		return false
	}
	if isSandbox(c) {
		return spec.TaskSockets == "" // 0.4 or earlier
	}
	return c.Labels[tasklog.Label] == "" // likewise
}

// hasOldShim reports whether dir is the directory of a container of the built-in engine, and shows an old shim.
func hasOldShim(dir string) bool {
	var record struct {
		Running     bool `json:"running"`
		SharedLocks bool `json:"shared_locks"`
	}
	if jsonfile.Read(filepath.Join(dir, "container.json"), &record) != nil || !record.Running {
		return false
	}
	return !record.SharedLocks // 0.3 or earlier
}

func (g group) names() string {
	var names []string
	for _, c := range g {
		names = append(names, nameOf(c))
	}
	return sortedList(names)
}

// reboot stops the group's containers, the sandboxes last. It then starts those that the engine itself would start
// after a reboot. The node takes care of those that need a sandbox.
func (g group) reboot(ctx context.Context, engine *client.Client, log *slog.Logger) error {
	var sandboxes, others []container.InspectResponse
	for _, c := range g {
		found, err := inspect(ctx, engine, c.ID)
		switch {
		case cerrdefs.IsNotFound(err):
		case err != nil:
			return fmt.Errorf("inspect the old container %s: %w", nameOf(c), err)
		case isSandbox(c):
			sandboxes = append(sandboxes, found)
		default:
			others = append(others, found)
		}
	}

	for _, list := range [][]container.InspectResponse{others, sandboxes} {
		if err := forAll(list, func(c container.InspectResponse) error { return stop(ctx, engine, c) }); err != nil {
			return err
		}
	}

	for _, c := range others {
		if c.HostConfig.RestartPolicy.IsNone() || c.HostConfig.NetworkMode.IsContainer() {
			continue
		}
		if err := engine.ContainerStart(ctx, c.ID, container.StartOptions{}); err != nil {
			log.Warn("start a container that an old version had started", "container", c.Name, "err", err)
		}
	}
	return nil
}

func inspect(ctx context.Context, engine *client.Client, id string) (container.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	return engine.ContainerInspect(ctx, id)
}

// stop stops a container with its own signal and grace period.
func stop(ctx context.Context, engine *client.Client, c container.InspectResponse) error {
	grace := *cmp.Or(c.Config.StopTimeout, new(defaultGrace))
	if grace < 0 {
		grace = defaultGrace
	}

	ctx, cancel := context.WithTimeout(ctx, time.Duration(grace)*time.Second+engineTimeout)
	defer cancel()
	err := engine.ContainerStop(ctx, c.ID, container.StopOptions{Timeout: &grace})
	if err != nil && !cerrdefs.IsNotFound(err) {
		return fmt.Errorf("stop the old container %s: %w", strings.TrimPrefix(c.Name, "/"), err)
	}
	return nil
}
