package engine

import (
	"cmp"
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
	"github.com/meshswarm/meshswarm/engine/shim"
)

// Without root, a file system can only be mounted in the namespaces of a container. So a volume in memory is a
// directory. If it has a limit, the shims of its containers cover that directory with one tmpfs (shim.SharedTmpfs).

// tmpfsUsersDir, beside the record of a volume with a limit, is its shim.SharedTmpfs.Users.
const tmpfsUsersDir = "tmpfs"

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
	// limits are the options that only a tmpfs can apply.
	limits []string
}

// parseVolumeOptions reads the options of Docker's driver "local". It refuses those that the engine cannot apply.
func parseVolumeOptions(r volumeRecord) (memoryOptions, error) {
	if len(r.Options) > 0 && !inMemory(r) {
		names := strings.Join(slices.Sorted(maps.Keys(r.Options)), ", ") // the values may hold a password
		return memoryOptions{}, errdefs.NotImplemented(fmt.Errorf("the built-in container engine mounts no file "+
			"systems, so it applies a volume's options (%s) only with type=tmpfs. Mount the file system yourself, "+
			"and use a bind mount", names))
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
		o.limits = nil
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
		o.limits = append(o.limits, option)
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

// memoryVolume returns the record of the volume that a mount has, if that is in memory. It makes the volume's
// directory again, which is gone after a restart of the machine.
func (v *volumes) memoryVolume(m container.MountPoint) (_ volumeRecord, found bool, _ error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	x := v.all[m.Name]
	if x == nil || !inMemory(x.volumeRecord) {
		return volumeRecord{}, false, nil
	}
	return x.volumeRecord, true, v.makeDir(x)
}

// applyVolumeOptions changes the mounts of a container's volumes in memory, as their options demand. It adds the file
// systems that the shim mounts to s.
func (l *launcher) applyVolumeOptions(c *ctr, s *shim.Spec, mounts []specs.Mount) error {
	for _, m := range c.Mounts {
		r, found, err := l.volumes.memoryVolume(m)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(mounts, func(o specs.Mount) bool { return o.Destination == m.Destination })
		if !found || i < 0 {
			continue
		}

		if r.Limited && l.runtimes.plain() {
			mounts[i], err = l.privateTmpfs(c, m, r)
			if err != nil {
				return err
			}
			continue
		}

		o, _ := parseVolumeOptions(r) // a stored volume may have any
		dir := l.volumes.dataDir(r)
		mounts[i].Options = append(mounts[i].Options, o.flags...)
		if err := l.giveDir(dir, o.owner); err != nil {
			return fmt.Errorf("give volume %s to its owner: %w", r.Name, err)
		}

		tmpfs := shim.SharedTmpfs{
			Dir:    dir,
			Limits: strings.Join(o.limits, ","),
			Users:  filepath.Join(l.volumes.dir, r.Name, tmpfsUsersDir),
		}
		if r.Limited && !slices.Contains(s.SharedTmpfs, tmpfs) { // a volume can be mounted twice
			s.SharedTmpfs = append(s.SharedTmpfs, tmpfs)
		}
	}
	return nil
}

// privateTmpfs returns the mount of a volume with a limit where there are no namespaces. Only gVisor can then make a
// tmpfs, inside one container.
func (l *launcher) privateTmpfs(c *ctr, m container.MountPoint, r volumeRecord) (specs.Mount, error) {
	if other := l.table.runningWith(r.Name, c); other != "" {
		return specs.Mount{}, errdefs.Conflict(fmt.Errorf("container %s is using volume %s, and with %s containers "+
			"cannot share a tmpfs that has a limit: create the volume without its size, or %s",
			other, r.Name, l.runtimes.configured, useNamespaces))
	}

	options := []string{"nodev", "mode=1777"}
	options = append(options, strings.FieldsFunc(r.Options["o"], func(r rune) bool { return r == ',' })...)
	if !m.RW {
		options = append(options, "ro")
	}
	return specs.Mount{Destination: m.Destination, Type: "tmpfs", Source: "tmpfs", Options: options}, nil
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
