package native

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// enter builds a container's file system, and makes it this process' only one.
func enter(s *specs.Spec) error {
	unix.Umask(0o022)
	if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("separate the container's mounts: %w", err)
	}
	fd, err := unix.Open(s.Root.Path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", s.Root.Path, err)
	}
	defer unix.Close(fd)
	if err := Root(fd).populate(s); err != nil {
		return err
	}
	if err := runHooks(s); err != nil {
		return err
	}
	if err := errors.Join(Root(fd).protect(s), setNames(s)); err != nil {
		return err
	}
	// The old root ends up above the new one, and is taken away from there: pivot_root(2).
	if err := unix.Fchdir(fd); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return fmt.Errorf("pivot_root: %w", err)
	}
	if err := errors.Join(unix.Unmount(".", unix.MNT_DETACH), unix.Chdir("/")); err != nil {
		return fmt.Errorf("leave the machine's files: %w", err)
	}
	return nil
}

// populate makes the mounts, the devices and the working directory.
func (r Root) populate(s *specs.Spec) error {
	for _, name := range []string{"proc", "sys"} { // elsewhere, their masked paths would be open
		var st unix.Stat_t
		if unix.Fstatat(int(r), name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return fmt.Errorf("the image's /%s is not a directory", name)
		}
	}
	for _, m := range s.Mounts {
		err := r.mount(m)
		if err == nil && m.Destination == "/dev" && m.Type == "tmpfs" {
			err = r.addDevices()
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", m.Destination, err)
		}
	}
	cwd, err := r.make(s.Process.Cwd, asDir, 0)
	if err != nil {
		return fmt.Errorf("make the working directory %s: %w", s.Process.Cwd, err)
	}
	return unix.Close(cwd)
}

// addDevices fills /dev. A user namespace cannot make devices, so they are the machine's.
func (r Root) addDevices() error {
	for _, name := range []string{"null", "zero", "full", "random", "urandom", "tty"} {
		m := specs.Mount{Source: "/dev/" + name, Destination: "/dev/" + name}
		if st := (unix.Stat_t{}); unix.Stat(m.Source, &st) == nil && st.Uid == 0 {
			m.Options = []string{"ro"} // or the container's root could change their modes; writing to them still works
		}
		if err := r.bind(m); err != nil {
			return fmt.Errorf("%s: %w", m.Source, err)
		}
	}
	dev, err := r.Open("/dev", unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(dev)
	for name, target := range map[string]string{
		"fd": "/proc/self/fd", "stdin": "/proc/self/fd/0", "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2",
		"ptmx": "pts/ptmx",
	} {
		err = errors.Join(err, unix.Symlinkat(target, dev, name))
	}
	return err
}

// setNames names the container's UTS namespace.
func setNames(s *specs.Spec) error {
	if err := unix.Sethostname([]byte(s.Hostname)); err != nil {
		return fmt.Errorf("set the host name: %w", err)
	}
	if s.Domainname != "" {
		if err := unix.Setdomainname([]byte(s.Domainname)); err != nil {
			return fmt.Errorf("set the domain name: %w", err)
		}
	}
	return nil
}

// protect applies the masked and read-only paths, and a read-only root. It masks files with the machine's /dev/null,
// never with the container's own.
func (r Root) protect(s *specs.Spec) error {
	for _, path := range slices.Concat(s.Linux.ReadonlyPaths, s.Linux.MaskedPaths) {
		fd, err := r.Open(path, unix.O_PATH)
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) {
			continue
		}
		if err == nil {
			err = errors.Join(cover(fd, slices.Contains(s.Linux.MaskedPaths, path)), unix.Close(fd))
		}
		if err != nil {
			return fmt.Errorf("protect %s: %w", path, err)
		}
	}
	if s.Root.Readonly {
		return readOnly(int(r))
	}
	return nil
}

// cover makes an open file or directory read-only, and with hide also empty.
func cover(fd int, hide bool) error {
	source := fmt.Sprintf("/proc/self/fd/%d", fd)
	if info, err := os.Stat(source); hide && err == nil && info.IsDir() {
		return unix.Mount("tmpfs", source, "tmpfs", unix.MS_RDONLY, "")
	} else if hide {
		source = os.DevNull
	}
	from, err := cloneMount(source, unix.AT_RECURSIVE, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	if err != nil {
		return err
	}
	defer unix.Close(from)
	return attach(from, fd)
}
