package project

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// A deploy finds only the keys that exist. So the commands that write or adopt a key look at the deployed services.

// KeyFile is a local file that has a key of the swarm, or is about to.
type KeyFile struct {
	// Path may be empty, or "-" for standard input.
	Path string
	// Remedy says how to use another place.
	Remedy string
	// IsBackup allows the file in a directory such as ./backups, from which a service may upload it.
	IsBackup bool
}

// RefuseMounted fails if the command runs on a node, where a service would see one of the files in a bind mount of its
// project. If the swarm does not answer, it leaves it to the command to report that, or to do without.
func RefuseMounted(ctx context.Context, p *command.Program, node *client.Client, files ...KeyFile) error {
	if !strings.HasPrefix(p.Address(), "unix://") {
		return nil
	}

	services, _ := node.ServiceList(ctx, swarm.ServiceListOptions{})
	return refuseMounted(services, files, func(s *swarm.ServiceSpec) bool { return mayRunHere(ctx, node, s) })
}

func refuseMounted(services []swarm.Service, files []KeyFile, mayRunHere func(*swarm.ServiceSpec) bool) error {
	for _, f := range files {
		if f.Path == "" || f.Path == "-" {
			continue
		}

		file := resolved(f.Path)
		for _, s := range services {
			for _, m := range state.Binds(s.Spec.TaskTemplate.ContainerSpec) {
				isForUpload := f.IsBackup && !hasComposeFile(m.Source)
				if isProjectBind(&s.Spec, m) && shows(&s.Spec, m, file) && !isForUpload && mayRunHere(&s.Spec) {
					return fmt.Errorf("service %s mounts %s, so its tasks could read the key in %s: %s outside that "+
						"path", s.Spec.Name, m.Source, f.Path, f.Remedy)
				}
			}
		}
	}
	return nil
}

// mayRunHere reports whether a service's placement allows the node that answers. In case of doubt, it does.
func mayRunHere(ctx context.Context, node *client.Client, s *swarm.ServiceSpec) bool {
	info, err := node.Info(ctx)
	if err != nil {
		return true
	}

	here, _, err := node.NodeInspectWithRaw(ctx, info.Swarm.NodeID)
	return err != nil || (&Node{Node: here}).admits(s)
}

// isProjectBind reports whether a deployed bind mount is a path of its project. A deploy of 0.6 has recorded only those
// whose edits it follows, and the upgrade may have taken a home for one.
func isProjectBind(s *swarm.ServiceSpec, m mount.Mount) bool {
	if boundFiles(s.TaskTemplate.ContainerSpec.Labels)[path.Clean(m.Target)] != "" {
		return true
	}

	home, _ := os.UserHomeDir() // without one, no path is inside
	isHome := isInside(m.Source, home) && !hasComposeFile(m.Source)
	return slices.Contains(state.ProjectBinds(s.Labels), m.Source) && !isHome
}

// shows reports whether a bind mount has a local file, and no other mount covers it.
func shows(s *swarm.ServiceSpec, m mount.Mount, file string) bool {
	name, err := filepath.Rel(resolved(m.Source), file)
	return err == nil && filepath.IsLocal(name) && !isCovered(s.TaskTemplate.ContainerSpec, m.Target, name)
}

func hasComposeFile(dir string) bool {
	entries := firstEntries(dir, maxSearched)
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return composeFile.MatchString(e.Name()) })
}

// resolved returns a path without links, as far as it exists.
func resolved(file string) string {
	file, _ = filepath.Abs(file) // without a working directory, the command cannot open it either
	if target, err := filepath.EvalSymlinks(file); err == nil {
		return target
	}
	if dir := filepath.Dir(file); dir != file && file != "" {
		return filepath.Join(resolved(dir), filepath.Base(file))
	}
	return file
}
