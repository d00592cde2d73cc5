package engine

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/volume/mounts"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// makeMounts finds out what is mounted where, and makes volumes and directories that do not exist yet.
func (cr *creator) makeMounts(ctx context.Context, c *ctr) error {
	all := slices.Clone(c.HostConfig.Mounts)
	parser := mounts.NewLinuxParser()
	for _, b := range c.HostConfig.Binds {
		m, err := parser.ParseMountRaw(b, "local")
		if err != nil {
			return errdefs.InvalidParameter(err)
		}
		spec := m.Spec
		if spec.Type == mount.TypeBind {
			spec.BindOptions = &mount.BindOptions{CreateMountpoint: true, Propagation: m.Propagation}
		}
		all = append(all, spec)
	}
	for target := range c.Config.Volumes {
		target = path.Join("/", target) // as in Docker, a relative path does not begin at the working directory
		if !slices.ContainsFunc(all, func(m mount.Mount) bool { return path.Clean(m.Target) == target }) {
			all = append(all, mount.Mount{Type: mount.TypeVolume, Target: target})
		}
	}
	for _, m := range all {
		if !path.IsAbs(m.Target) || path.Clean(m.Target) == "/" {
			return errdefs.InvalidParameter(fmt.Errorf(
				"invalid mount path %q: it must be absolute, and not /", m.Target))
		}
		if target := path.Clean(m.Target); target == "/proc" || strings.HasPrefix(target, "/proc/") {
			return errdefs.InvalidParameter(fmt.Errorf("%q cannot be mounted because it is inside /proc", target))
		}
		p := container.MountPoint{
			Type: m.Type, Source: m.Source, Destination: path.Clean(m.Target), RW: !m.ReadOnly,
			Propagation: "rprivate",
		}
		var err error
		switch m.Type {
		case mount.TypeBind:
			if m.BindOptions != nil {
				p.Propagation = cmp.Or(m.BindOptions.Propagation, p.Propagation)
			}
			err = checkBind(m)
		case mount.TypeVolume:
			err = cr.mountVolume(ctx, c, m, &p)
		case mount.TypeTmpfs:
			p.Source = ""
		default:
			err = errdefs.NotImplemented(fmt.Errorf("the built-in container engine has no mounts of type %q", m.Type))
		}
		if err == nil || p.Name != "" { // a volume that was made is also removed with the container
			c.Mounts = append(c.Mounts, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkBind makes sure that the source of a bind mount exists.
func checkBind(m mount.Mount) error {
	_, err := os.Stat(m.Source)
	if err == nil {
		return nil
	}
	if m.BindOptions != nil && m.BindOptions.CreateMountpoint {
		if err := makeDirs(m.Source, 0o755); err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("create the directory of a bind mount: %w", err))
		}
		return nil
	}
	return errdefs.InvalidParameter(fmt.Errorf(
		"invalid mount config for type \"bind\": bind source path does not exist: %s", m.Source))
}

// mountVolume makes the volume of a mount, if there is none, and fills an empty one from the image.
func (cr *creator) mountVolume(ctx context.Context, c *ctr, m mount.Mount, p *container.MountPoint) error {
	o := cmp.Or(m.VolumeOptions, &mount.VolumeOptions{})
	driver := cmp.Or(o.DriverConfig, &mount.Driver{})
	name := m.Source
	if name == "" {
		name = newID()
	}
	v, err := cr.volumes.use(ctx, name, driver.Name, driver.Options, o.Labels, c.ID, m.Source == "")
	if err != nil {
		return err
	}
	p.Name, p.Driver = name, "local"
	p.Source = v.dir
	if v.Limited && !cr.runtimes.plain() { // only the shim sees its files, and checks the subpath
		if o.Subpath != "" && !filepath.IsLocal(o.Subpath) {
			return errdefs.InvalidParameter(fmt.Errorf("subpath %s leads out of volume %s", o.Subpath, name))
		}
		p.Source = filepath.Join(v.dir, o.Subpath)
		return nil
	}
	if o.Subpath != "" {
		root, err := os.OpenRoot(v.dir)
		if err != nil {
			return err
		}
		defer root.Close()
		if _, err := root.Stat(o.Subpath); err != nil {
			return errdefs.InvalidParameter(fmt.Errorf("subpath %s of volume %s: %w", o.Subpath, name, err))
		}
		p.Source = filepath.Join(v.dir, o.Subpath)
	}
	if o.NoCopy || c.Direct {
		return nil
	}
	files, done, err := cr.images.files(c.Image)
	if err != nil {
		return err
	}
	defer done()
	from, _ := archive.FollowLinks(files, p.Destination)
	entries, err := fs.ReadDir(files, strings.TrimPrefix(from, "/"))
	if err != nil {
		return nil // the image has no directory there
	}
	began := time.Now()
	return cr.volumes.fill(v, filling{
		subpath: o.Subpath, bare: len(entries) == 0,
		copy:   func(to string) error { return cr.copyOut(c, files, from, to) },
		empty:  func() bool { return cr.isEmpty(v.dir, o.Subpath) },
		shared: func() bool { return cr.table.writtenSince(name, began) },
	})
}

// copyOut copies a directory of an image to the host, for a new volume. With a single user, all files belong to the
// node's account. For gVisor, their owners in the image are then recorded, unless the owner label names one owner for
// all files.
func (cr *creator) copyOut(c *ctr, files fs.FS, from, to string) error {
	root, err := cr.images.root(digest.Digest(c.Image))
	if err != nil {
		return err
	}
	dir, ids := strings.TrimPrefix(from, "/"), cr.runtimes.ids
	_, labelled, _ := labelledOwner(c.Config.Labels)
	if err := imagestore.Unpack(root, dir, to, ids); err != nil {
		return err
	}
	recordsOwners := ids.Single() && cr.runtimes.of(c) == nil && !labelled
	if !recordsOwners {
		return nil
	}
	volume, err := os.OpenFile(to, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer volume.Close()
	return fs.WalkDir(files, dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !d.IsDir() && !d.Type().IsRegular() {
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		uid, gid := ownerOf(info)
		return cr.runtimes.recordOwner(volume, "/"+strings.TrimPrefix(name, dir), uid, gid)
	})
}

// isEmpty reports whether a directory in a volume is known to be empty. It looks as the root of the containers' users.
func (cr *creator) isEmpty(volume, dir string) bool {
	r, w := io.Pipe()
	defer r.Close()
	read := archive.Request{Do: archive.Read, Root: volume, Path: path.Join("/", dir) + "/."}
	go func() { w.CloseWithError(runArchive(cr.runtimes.ids, read, nil, w)) }()
	out := bufio.NewReader(r)
	_, _ = out.ReadString('\n')
	files := tar.NewReader(out)
	_, itself := files.Next()
	_, next := files.Next()
	return itself == nil && next == io.EOF
}

// removeAnonymous removes the volumes that only this container has had, and that no user has named.
func (cr *creator) removeAnonymous(ctx context.Context, c *ctr) error {
	var errs []error
	for _, m := range c.Mounts {
		if m.Type == mount.TypeVolume {
			errs = append(errs, cr.volumes.release(ctx, m.Name, c.ID, true))
		}
	}
	return errors.Join(errs...)
}

// request returns the entry of HostConfig.Mounts for a mount point, which holds its options, or a zero value.
func (c *ctr) request(p container.MountPoint) (m mount.Mount) {
	for _, m := range c.HostConfig.Mounts {
		if path.Clean(m.Target) == p.Destination {
			return m
		}
	}
	return m
}

// containerMounts returns the OCI mounts for the volumes, bind mounts and tmpfs that the request names. It adds
// subpaths of volumes to s, because the shim mounts those first.
func containerMounts(c *ctr, s *shim.Spec, gVisor bool) (out []specs.Mount) {
	for i, p := range c.Mounts {
		m, o := c.request(p), bindMount(p.Source, p.Destination)
		bind := cmp.Or(m.BindOptions, &mount.BindOptions{})
		switch {
		case p.Type == mount.TypeTmpfs:
			o = specs.Mount{Destination: p.Destination, Type: "tmpfs", Source: "tmpfs", Options: tmpfsOptions(m)}
		case m.VolumeOptions != nil && m.VolumeOptions.Subpath != "":
			sub := filepath.Clean(m.VolumeOptions.Subpath)
			o.Source = filepath.Join(c.dir, fmt.Sprint("subpath-", i))
			s.Subpaths = append(s.Subpaths,
				shim.Subpath{Volume: strings.TrimSuffix(p.Source, "/"+sub), Path: sub, To: o.Source})
		case bind.NonRecursive:
			o.Options = []string{"bind"}
		}
		if p.Propagation == mount.PropagationSlave || p.Propagation == mount.PropagationRSlave {
			o.Options = append(o.Options, string(p.Propagation))
		}
		if !p.RW {
			o.Options = append(o.Options, "ro")
		}
		// gVisor makes all that is mounted below read-only by itself. Older crun and runc, and kernels, cannot.
		readOnlyBind := !p.RW && o.Type == "bind"
		recursive := !bind.ReadOnlyNonRecursive && (s.Launch || bind.ReadOnlyForceRecursive)
		if readOnlyBind && recursive && !gVisor {
			o.Options = append(o.Options, "rro")
		}
		out = append(out, o)
	}
	for _, target := range slices.Sorted(maps.Keys(c.HostConfig.Tmpfs)) {
		o := specs.Mount{Destination: path.Clean(target), Type: "tmpfs", Source: "tmpfs", Options: tmpfsDefaults()}
		for v := range strings.SplitSeq(c.HostConfig.Tmpfs[target], ",") {
			o.Options = addOption(o.Options, v)
		}
		out = append(out, o)
	}
	return out
}

// sortMounts puts outer paths before inner ones, as Docker does. The order of the request cannot be chosen for secrets,
// configs and an image's volumes.
func sortMounts(all []specs.Mount, image fs.FS) {
	depth := map[string]int{}
	for _, m := range all {
		real, _ := archive.FollowLinks(image, m.Destination) // /var/run may be /run
		depth[m.Destination] = strings.Count(cmp.Or(real, m.Destination), "/")
	}
	slices.SortStableFunc(all, func(a, b specs.Mount) int { return depth[a.Destination] - depth[b.Destination] })
}

func bindMount(source, target string, options ...string) specs.Mount {
	options = append([]string{"rbind"}, options...)
	return specs.Mount{Destination: target, Type: "bind", Source: source, Options: options}
}

// mountInit gives a container this program, at native.InitPath.
func (l *launcher) mountInit(o *specs.Spec) {
	if !slices.ContainsFunc(o.Mounts, func(m specs.Mount) bool { return m.Destination == native.InitPath }) {
		o.Mounts = append(o.Mounts, bindMount(l.runtimes.program, native.InitPath, "ro"))
	}
}

// shmMount is /dev/shm. Without a size it can take half of the memory.
func shmMount(size int64, options ...string) specs.Mount {
	options = append([]string{"mode=1777"}, options...)
	if size > 0 {
		options = append(options, fmt.Sprint("size=", size))
	}
	return specs.Mount{Destination: "/dev/shm", Type: "tmpfs", Source: "shm", Options: options}
}

func tmpfsDefaults() []string { return []string{"nosuid", "nodev", "noexec"} }

// addOption adds an option of a mount, in place of its opposite.
func addOption(all []string, o string) []string {
	if o == "" {
		return all
	}
	return append(slices.DeleteFunc(all, func(have string) bool { return have == "no"+o }), o)
}

func tmpfsOptions(m mount.Mount) []string {
	out, o := tmpfsDefaults(), cmp.Or(m.TmpfsOptions, &mount.TmpfsOptions{})
	if o.SizeBytes > 0 {
		out = append(out, fmt.Sprintf("size=%d", o.SizeBytes))
	}
	if o.Mode != 0 {
		out = append(out, fmt.Sprintf("mode=%o", o.Mode))
	}
	for _, option := range o.Options {
		out = addOption(out, strings.Join(option, "="))
	}
	return out
}
