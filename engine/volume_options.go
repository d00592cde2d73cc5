package engine

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
)

// Without root, a file system can only be mounted inside a container. So a volume in memory is a directory, which
// containers can share. One with a limit is instead a tmpfs in the one container that runs with it.

// memoryDir returns a directory in memory that belongs to an engine with this directory.
func memoryDir(dir string) string {
	name := "meshswarm-" + strings.Trim(strings.ReplaceAll(dir, "/", "-"), "-")
	return filepath.Join("/dev/shm", name[max(0, len(name)-200):])
}

func inMemory(r volumeRecord) bool {
	return r.Options["type"] == "tmpfs" || r.Options["type"] == "ramfs"
}

// memoryOptions are the mount options of a volume in memory, from its option o.
type memoryOptions struct {
	mode  uint32
	owner *owner
	// flags apply to each mount of the volume.
	flags []string
	// limit is an option that only a tmpfs can apply, or "".
	limit string
}

// parseVolumeOptions reads the options of Docker's driver "local". It refuses those that the engine cannot apply.
func parseVolumeOptions(r volumeRecord) (memoryOptions, error) {
	if len(r.Options) > 0 && !inMemory(r) {
		return memoryOptions{}, errdefs.NotImplemented(errors.New("the built-in container engine mounts no file " +
			"systems: of the options of volumes it has type=tmpfs only. Mount the file system yourself, and use a " +
			"bind mount"))
	}

	var errs []error
	for _, name := range slices.Sorted(maps.Keys(r.Options)) {
		if name != "type" && name != "device" && name != "o" {
			errs = append(errs, errVolumeOption(name))
		}
	}

	o := memoryOptions{mode: 0o1777} // as for a new tmpfs
	for option := range strings.SplitSeq(r.Options["o"], ",") {
		errs = append(errs, o.add(option))
	}
	if r.Options["type"] == "ramfs" { // the kernel has no limits for it
		o.limit = ""
	}
	return o, cmp.Or(errs...)
}

func (o *memoryOptions) add(option string) error {
	name, value, _ := strings.Cut(option, "=")
	switch name {
	case "", "defaults", "rw", "exec", "suid", "noatime", "nodiratime", "relatime":
	case "ro", "noexec", "nosuid", "nodev":
		o.flags = append(o.flags, name)
	case "size", "nr_blocks", "nr_inodes":
		o.limit = option
	case "mode":
		mode, err := strconv.ParseUint(value, 8, 12)
		if err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("the volume option %q needs an octal number", option))
		}
		o.mode = uint32(mode)
	case "uid", "gid":
		id, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("the volume option %q needs a number", option))
		}
		if o.owner == nil {
			o.owner = &owner{}
		}
		if name == "uid" {
			o.owner.UID = uint32(id)
		} else {
			o.owner.GID = uint32(id)
		}
	default:
		return errVolumeOption(name)
	}
	return nil
}

func errVolumeOption(name string) error {
	return errdefs.NotImplemented(fmt.Errorf("the built-in container engine cannot apply the volume option %q: "+
		"leave it out", name))
}

// memoryVolume returns the record and the options of the volume that a mount has, if that is in memory.
func (v *volumes) memoryVolume(m container.MountPoint) (_ volumeRecord, _ memoryOptions, found bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	x := v.all[m.Name]
	if x == nil || !inMemory(x.volumeRecord) {
		return volumeRecord{}, memoryOptions{}, false
	}
	o, _ := parseVolumeOptions(x.volumeRecord) // a stored volume may have any
	return x.volumeRecord, o, true
}

// applyVolumeOptions changes the mounts of a container's volumes in memory, as their options demand.
func (l *launcher) applyVolumeOptions(c *ctr, mounts []specs.Mount) error {
	for _, m := range c.Mounts {
		r, o, found := l.volumes.memoryVolume(m)
		i := slices.IndexFunc(mounts, func(o specs.Mount) bool { return o.Destination == m.Destination })
		if !found || i < 0 {
			continue
		}

		if !r.Private {
			mounts[i].Options = append(mounts[i].Options, o.flags...)
			if err := l.giveDir(l.volumes.dataDir(r), o.owner); err != nil {
				return fmt.Errorf("give volume %s to its owner: %w", r.Name, err)
			}
			continue
		}

		if other := l.table.runningWith(r.Name, c); other != "" {
			return errdefs.Conflict(fmt.Errorf("container %s is using volume %s, which the built-in container engine "+
				"cannot share because of its option %s: create the volume without it", other, r.Name, o.limit))
		}
		options := strings.FieldsFunc(r.Options["o"], func(r rune) bool { return r == ',' })
		if !m.RW {
			options = append(options, "ro")
		}
		mounts[i] = specs.Mount{Destination: m.Destination, Type: "tmpfs", Source: "tmpfs",
			Options: append([]string{"nodev", "mode=1777"}, options...)}
	}
	return nil
}

// giveDir changes the owner that containers see for a directory, unless to is nil.
func (l *launcher) giveDir(dir string, to *owner) error {
	if to == nil {
		return nil
	}
	if !l.ids.Single() {
		uid, gid := l.ids.Fit(to.UID, to.GID)
		who := &archive.Owner{UID: int(uid), GID: int(gid)}
		return runArchive(l.ids, archive.Request{Do: archive.Chown, Root: dir, Owner: who}, nil, nil)
	}

	top, err := os.OpenFile(dir, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer top.Close()
	return l.runtimes.recordOwner(top, "/", int(to.UID), int(to.GID))
}

// runningWith returns the name of a running container with a volume, other than c; "" if there is none.
func (t *containerTable) runningWith(volume string, c *ctr) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, other := range t.all {
		hasIt := slices.ContainsFunc(other.Mounts, func(m container.MountPoint) bool { return m.Name == volume })
		if hasIt && other.Running && other != c {
			return other.Name
		}
	}
	return ""
}
