package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/errdefs"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/gvisor/gofer"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// gVisor returns gVisor's command line. host-uds and host-fifo are for sockets and pipes in mounts: those of the
// machine, like the node's own socket, and those that containers share. With net-raw a container may open raw sockets,
// if it has the capability.
func (rt *runtimes) gVisor() []string {
	return []string{
		rt.program, "--root", rt.dir.path("run"), "--rootless", "--ignore-cgroups", "--network=host", "--host-uds=all",
		"--host-fifo=open", "--net-raw", "--allow-rootfs-tar-annotation", "--allow-suid",
	}
}

// configureGVisor completes the shim's spec s and the OCI spec o of a container in gVisor. files are its image's files.
func (l *launcher) configureGVisor(c *ctr, files fs.FS, s *shim.Spec, o *specs.Spec) error {
	rootfs, err := l.images.RootFS(digest.Digest(c.Image))
	if err != nil {
		return err
	}
	s.Runtime = l.runtimes.gVisor()
	s.State = l.runtimes.dir.path("run", fmt.Sprintf("%s_sandbox:%[1]s.state", s.ID))
	// What the container writes goes into a file without a name. The flag cannot name a directory with a comma.
	overlay := "dir=" + c.dir
	if strings.Contains(c.dir, ",") {
		overlay = "memory"
		l.log.Warn("gVisor keeps a container's files in memory, because its directory's path contains a comma",
			"container", c.Name)
	}
	s.Runtime = append(s.Runtime, "--overlay2=root:"+overlay)
	o.Annotations = map[string]string{
		"dev.gvisor.spec.rootfs.source": rootfs, "dev.gvisor.spec.rootfs.type": "erofs",
		"dev.gvisor.spec.rootfs.overlay": overlay,
	}
	if disk := (unix.Statfs_t{}); unix.Statfs(c.dir, &disk) == nil && disk.Blocks > 0 { // for df
		o.Annotations["dev.gvisor.spec.rootfs.options"] = fmt.Sprint("size=", disk.Blocks*uint64(disk.Bsize))
	}
	if c.build { // a file system in gVisor, so with real owners, whose content is on the disk
		const hint = "dev.gvisor.spec.mount.binds."
		o.Annotations[hint+"source"] = filepath.Join(c.dir, bindsDir)
		o.Annotations[hint+"type"], o.Annotations[hint+"share"] = "tmpfs", "container"
	}
	if l.ids.Single() {
		recordOwners(c, s, o)
	}
	o.Mounts = append(gVisorMounts(c, files), o.Mounts...)
	limitGVisor(c, s, o)
	if err := errors.Join(filterGVisor(c, o), resolveMounts(files, o.Mounts)); err != nil {
		return err
	}

	// gVisor's own read-only root has no upper layer, and so no init files. Only `docker cp` can do without them.
	isHolder := c.standsFor != nil
	if c.HostConfig.ReadonlyRootfs && isHolder && hasMountPoints(files, o) {
		o.Root.Readonly = true
		return nil
	}
	if err := addUpper(c, files, o); err != nil {
		return err
	}
	if !c.HostConfig.ReadonlyRootfs || isHolder {
		return nil
	}

	l.mountInit(o)
	return native.ReadOnly(o.Process, gvisor.Capabilities())
}

// recordOwners makes gVisor serve a container's mounts through our file server (package gofer), which keeps owners in
// extended attributes. That server shows files without a recorded owner as belonging to s.UID, so gVisor itself can
// stay root of the account's user namespace.
func recordOwners(c *ctr, s *shim.Spec, o *specs.Spec) {
	var volumes []string
	for _, m := range o.Mounts {
		if slices.ContainsFunc(c.Mounts, func(p container.MountPoint) bool {
			return p.Destination == m.Destination && p.Type == mount.TypeVolume
		}) {
			volumes = append(volumes, m.Source)
		}
	}
	gofer.Annotate(o, uint32(s.UID), uint32(s.GID), volumes)
	s.Runtime = append(s.Runtime, "--directfs=false")
	s.UID = 0
	s.GID = 0
}

// gVisorMounts are the file systems of every container in gVisor.
func gVisorMounts(c *ctr, files fs.FS) []specs.Mount {
	all := []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc"},
		{Destination: "/dev", Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "mode=755"}},
		{Destination: "/dev/pts", Type: "devpts", Source: "devpts"},
		shmMount(c.HostConfig.ShmSize, "nosuid", "nodev"),
		{Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: []string{"nosuid", "noexec", "nodev", "ro"}},
	}
	// gVisor puts an empty /tmp into memory unless there is a mount for it, and ignores mounts of unknown types.
	// What a build writes there belongs in its layer, whatever the mode is.
	tmp, err := fs.Stat(files, "tmp")
	hasOpenTmp := err == nil && tmp.Mode().Perm() == 0o777
	if c.build || (hasOpenTmp && !c.HostConfig.ReadonlyRootfs) {
		all = append(all, specs.Mount{Destination: "/tmp", Type: "rootfs", Source: "rootfs"})
	}
	return all
}

// limitGVisor makes gVisor report the container's memory limit as its total memory, and prepares its limit on
// processes.
func limitGVisor(c *ctr, s *shim.Spec, o *specs.Spec) {
	if most := c.limits().PidsLimit; most != nil && *most > 0 {
		s.PidsLimit = *most
		s.Runtime = append(s.Runtime, "--in-sandbox-cgroup=v2")
		o.Mounts = append(o.Mounts, specs.Mount{ // without it, gVisor has no control group for the container
			Destination: "/sys/fs/cgroup", Type: "cgroup", Source: "cgroup",
			Options: []string{"nosuid", "noexec", "nodev", "ro"},
		})
	}
	if s.MemoryLimit > 0 { // gVisor only reports it, because it ignores control groups
		o.Linux.Resources = &specs.LinuxResources{Memory: &specs.LinuxMemory{Limit: new(s.MemoryLimit)}}
	}
}

// filterGVisor applies a seccomp profile that the request supplies. Docker's default profile is left out: it protects
// the machine's kernel, which gVisor does already.
func filterGVisor(c *ctr, o *specs.Spec) (err error) {
	if text, _ := securityOption(c, "seccomp"); text == "" || text == "builtin" {
		return nil
	}
	o.Linux.Seccomp, err = seccompProfile(c, o.Process)
	return err
}

// resolveMounts follows the image's symbolic links in the paths of mounts, within the image: gVisor makes no directory
// where a link leads to nothing.
func resolveMounts(root fs.FS, mounts []specs.Mount) (err error) {
	for i, m := range mounts {
		if mounts[i].Destination, err = archive.FollowLinks(root, m.Destination); err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("mount %s: %w", m.Destination, err))
		}
	}
	return nil
}

// hasMountPoints reports whether an image contains the working directory and every mount point, except those inside
// other mounts.
func hasMountPoints(root fs.FS, o *specs.Spec) bool {
	needed := []string{o.Process.Cwd + "/"}
	for _, m := range o.Mounts {
		needed = append(needed, m.Destination)
	}
	return !slices.ContainsFunc(needed, func(name string) bool {
		inMount := func(m specs.Mount) bool { return strings.HasPrefix(name, m.Destination+"/") }
		_, err := fs.Stat(root, path.Join(".", name))
		return err != nil && !slices.ContainsFunc(o.Mounts, inMount)
	})
}

// deleteGVisor removes what a gVisor that was killed has left of a container.
func (rt *runtimes) deleteGVisor(c *ctr) {
	left, _ := filesystem.Glob(rt.dir.path("run"), "*"+c.ID[:12]+"*")
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine)
	// gVisor kills the processes whose IDs it has stored. After a reboot, those IDs belong to other processes.
	sameBoot := time.Since(c.Started) < time.Duration(machine.Uptime)*time.Second
	s, err := shim.ReadSpec(c.dir)
	ranInGVisor := err == nil && s.State != ""
	if len(left) > 0 && ranInGVisor && sameBoot {
		if _, err := os.Stat(s.Runtime[0]); err != nil { // an earlier build's
			s.Runtime = rt.gVisor()
		}
		_ = exec.Command(s.Runtime[0], append(s.Runtime[1:], "delete", "--force", s.ID)...).Run()
	}
	for _, path := range left { // gVisor forgets the socket of a container that it has not stored yet
		_ = os.RemoveAll(path)
	}
}
