package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// A user's container gets a new sandbox for each start, and Docker looks for that by its name each time. Podman looks
// when it creates the container, and then never lets that sandbox go. But it opens the path of a namespace (ns:PATH) at
// each start. So there the container has a directory, with a link that leads to the namespace of its current sandbox.
// Podman shares no files in /etc that way, so the directory has those too.

const (
	// attachedDir, in the data directory, has these directories under the names of their sandboxes.
	attachedDir = "attached"
	// namespaceLink is the link. Until the first start it is a file, because Podman insists that the path exists.
	namespaceLink = "net"

	// creationTime is how long the directory of a container that does not exist yet is kept.
	creationTime = time.Hour
	// podmanRestartTime is how long Podman may take to start a container again because of its restart policy.
	podmanRestartTime = 5 * time.Second
)

// attachedDirs is the parent of the directories of attached containers.
type attachedDirs string

// of returns the directory of the container whose sandboxes have a name.
func (d attachedDirs) of(sandboxName string) string {
	return filepath.Join(string(d), filepath.Base(filepath.Join("/", sandboxName)))
}

// networkMode returns the network mode of that container.
func (d attachedDirs) networkMode(sandboxName string) container.NetworkMode {
	return container.NetworkMode("ns:" + filepath.Join(d.of(sandboxName), namespaceLink))
}

// PodmanNetwork prepares what a new container in Podman needs to start in the sandboxes with a name. It returns its
// network mode, and bind mounts for the files in /etc, as SOURCE:TARGET:OPTIONS.
func (e *Executor) PodmanNetwork(
	ctx context.Context, sandboxName string, readOnly bool,
) (mode container.NetworkMode, binds []string, _ error) {
	info, err := e.engine.info(ctx)
	if err != nil {
		return "", nil, err
	}
	if err := e.attached.removeUnused(ctx, e.engine); err != nil {
		e.log.Warn("remove the files of containers that are gone", "err", err)
	}

	dir := e.attached.of(sandboxName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", nil, err
	}
	for _, name := range []string{namespaceLink, hostsFile, hostnameFile, resolvFile} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
			return "", nil, err
		}
	}

	options := "rw"
	if readOnly {
		options = "ro"
	}
	if selinux(info.Info) {
		options += ",z"
	}
	for _, name := range []string{hostsFile, hostnameFile, resolvFile} {
		binds = append(binds, filepath.Join(dir, name)+":/etc/"+name+":"+options)
	}
	return e.attached.networkMode(sandboxName), binds, nil
}

// removeUnused removes the directories of containers that are gone. The node need not be running at their removal.
func (d attachedDirs) removeUnused(ctx context.Context, engine *engineClient) error {
	entries, _ := os.ReadDir(string(d)) // there may be none yet
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		info, err := e.Info()
		return err != nil || time.Since(info.ModTime()) < creationTime
	})
	if len(entries) == 0 {
		return nil
	}

	attached := filters.NewArgs(filters.Arg("label", state.LabelAttached))
	all, err := engine.api.ContainerList(ctx, container.ListOptions{All: true, Filters: attached})
	if err != nil {
		return err
	}

	for _, e := range entries {
		hasIt := func(c container.Summary) bool { return strings.Contains(c.Labels[state.LabelAttached], e.Name()) }
		if !slices.ContainsFunc(all, hasIt) {
			err = errors.Join(err, os.RemoveAll(d.of(e.Name())))
		}
	}
	return err
}

// showToPodman fills the container's directory for a start in this sandbox, which is running.
func (a *attachmentController) showToPodman(ctx context.Context) error {
	info, err := a.sandbox.engine.info(ctx)
	if err != nil || !info.Podman || a.joins {
		return err
	}

	found, err := a.sandbox.inspect(ctx)
	if err == nil {
		err = a.sandbox.check(ctx, found)
	}
	if err != nil {
		return err
	}

	dir := a.dirs.of(a.sandbox.name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	spec := *a.sandbox.task.Spec.ContainerSpec
	spec.Hosts = hostsLines(spec.Hosts)
	if err := a.sandbox.writeEtcFiles(ctx, &spec, dir); err != nil {
		return err
	}
	return a.linkNamespace(dir, found.State.Pid)
}

// linkNamespace points the link in dir at the network namespace of the sandbox, whose process is pid. The link outlives
// that process, and must not lead to the next one with its ID. So it passes through a second link, which only this
// sandbox has among its files.
func (a *attachmentController) linkNamespace(dir string, pid int) error {
	own := namespaceLink + "-" + a.sandbox.id
	toNamespace, err := filepath.Rel(sandbox.MountPoint, "/proc/1/ns/net")
	if err != nil {
		return err
	}

	return errors.Join(
		replaceLink(filepath.Join(a.sandbox.dirs.of(a.sandbox.id), own), toNamespace),
		replaceLink(filepath.Join(dir, namespaceLink), fmt.Sprintf("/proc/%d/root%s/%s", pid, sandbox.MountPoint, own)),
	)
}

func replaceLink(path, target string) error {
	if now, _ := os.Readlink(path); now == target {
		return nil
	}

	_ = os.Remove(path) // if it stays, the next call fails
	return os.Symlink(target, path)
}

// hostsLines converts extra hosts from NAME:ADDRESS to the form that services and /etc/hosts have.
func hostsLines(extra []string) (lines []string) {
	for _, host := range extra {
		name, addr, _ := strings.Cut(host, ":")
		lines = append(lines, addr+" "+name)
	}
	return lines
}

// podmanRestarts reports whether Podman starts an ended container again. Unlike Docker, it shows the container as
// exited in between, so this waits a moment. kicked gets a value when the container may have changed.
func (a *attachmentController) podmanRestarts(
	ctx context.Context, ended *container.InspectResponse, kicked <-chan struct{},
) (bool, error) {
	if !isInPath(ended) || ended.HostConfig.RestartPolicy.IsNone() {
		return false, nil
	}

	patience, cancel := lag.Process.WithTimeout(ctx, podmanRestartTime)
	defer cancel()
	for patience.Err() == nil {
		select {
		case <-kicked:
		case <-patience.Done():
		}

		now, err := a.find(ctx)
		if err != nil || now == nil {
			return false, err
		}
		if now.State.StartedAt != ended.State.StartedAt {
			return true, nil
		}
	}
	return false, nil
}

// isInPath reports whether Podman finds a container's network namespace by a path.
func isInPath(found *container.InspectResponse) bool {
	return found.HostConfig != nil && strings.HasPrefix(string(found.HostConfig.NetworkMode), "ns:")
}
