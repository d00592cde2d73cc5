package service

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// LimitFolderCreation has the nodes' engines create the source folder of a bind mount only if it does not exist on this
// machine. If it exists, the service needs its content: a node without it then rejects the task, which starts on
// another node, instead of running it with an empty folder, or with a folder in place of a file or socket.
func LimitFolderCreation(spec *swarm.ServiceSpec) {
	mounts := command.ValueOf(spec.TaskTemplate.ContainerSpec).Mounts
	for i, m := range mounts {
		if !createsFolder(m) {
			continue
		}
		if _, err := os.Lstat(m.Source); errors.Is(err, fs.ErrNotExist) && !strings.HasSuffix(m.Source, ".sock") {
			continue
		}
		options := *m.BindOptions
		if options.CreateMountpoint = false; options == (mount.BindOptions{}) {
			mounts[i].BindOptions = nil
		} else {
			mounts[i].BindOptions = &options
		}
	}
}

func createsFolder(m mount.Mount) bool { return m.BindOptions != nil && m.BindOptions.CreateMountpoint }

// AddsFolderCreation reports whether an update lets engines create the folders of mounts that the service already has.
// Such a change replaces no tasks.
func AddsFolderCreation(have, want swarm.ServiceSpec) bool {
	old := command.ValueOf(have.TaskTemplate.ContainerSpec).Mounts
	return slices.ContainsFunc(command.ValueOf(want.TaskTemplate.ContainerSpec).Mounts, func(m mount.Mount) bool {
		i := slices.IndexFunc(old, func(o mount.Mount) bool { return o.Target == m.Target })
		return createsFolder(m) && i >= 0 && !createsFolder(old[i])
	})
}
