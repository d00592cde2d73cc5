package shim

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/landlock"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/native/supervisor"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// prepare sets up what a container needs before its runtime starts. The shim has a mount namespace of its own, with
// which the mounts end.
func (s *shim) prepare() error {
	unix.Umask(0o022) // whatever the node's is: the container sees what the shim and its children make
	// Unless the container has a limit of its own, it inherits this one. Some programs take time or memory for each
	// descriptor that they could have, so it is Docker's at most.
	if open := (unix.Rlimit{}); unix.Getrlimit(unix.RLIMIT_NOFILE, &open) == nil {
		open.Cur = min(open.Max, 1<<20)
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &open)
	}
	if s.spec.Build {
		lowerPriority()
	}
	if s.spec.Network {
		if err := s.prepareNetwork(); err != nil {
			return err
		}
	}
	if err := setSysctls(s.spec.Sysctls); err != nil {
		return err
	}
	for _, v := range s.spec.SharedTmpfs {
		if err := s.mountShared(v); err != nil {
			return fmt.Errorf("mount the tmpfs of volume %s (%s): %w", filepath.Base(v.Dir), v.Limits, err)
		}
	}
	for _, p := range s.spec.Subpaths {
		if s.spec.Plain != nil { // its runtime opens them
			break
		}
		if err := p.mount(); err != nil {
			return fmt.Errorf("mount the subpath %s of a volume: %w", p.Path, err)
		}
		s.mounts = append(s.mounts, p.To)
	}
	if s.spec.Unit != "" {
		dir, err := makeGroup(s.spec.Unit, s.spec.GroupLimits)
		if err == nil {
			s.group, err = os.Open(dir)
		}
		if err != nil {
			return fmt.Errorf("limit the container: %w", err)
		}
	}
	if s.spec.Native == nil {
		return nil
	}
	return s.prepareNative()
}

// confine puts a sandbox, or the copier of volumes, under Landlock. If the node runs as root, the process keeps the
// capabilities that it needs to restore any file.
func (p *Plain) confine(cmd *exec.Cmd) error {
	if p.Unconfined {
		return nil
	}
	rules, err := landlock.New(landlock.NoNetwork)
	if err != nil {
		return err
	}
	defer rules.Wrap(cmd, landlock.Owners|1<<unix.CAP_MKNOD|1<<unix.CAP_SETFCAP)
	return errors.Join(rules.AllowProgram(cmd.Path), rules.AllowPaths(landlock.Read, p.Read...),
		rules.AllowPaths(landlock.Write|landlock.MakeDevices, p.Write...))
}

// setSysctls changes the namespaces of the calling thread.
func setSysctls(all map[string]string) error {
	for k, v := range all {
		f, err := os.OpenFile("/proc/sys/"+strings.ReplaceAll(k, ".", "/"), os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteString(v)
			_ = f.Close()
		}
		if err != nil {
			return fmt.Errorf("set the sysctl %s: %w", k, errors.Unwrap(err))
		}
	}
	return nil
}

// prepareIPC makes the container's IPC namespace, and sets its sysctls. Only the root of the user namespace that owns
// it may set them, and the container's user namespace may map no root. So a short-lived process makes the IPC namespace
// in another user namespace. The shim's main thread joins it, and stays there.
func (s *shim) prepareIPC() (err error) {
	maker := &exec.Cmd{Path: "/proc/self/exe", Args: []string{native.InitPath}}
	maker.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWIPC, Pdeathsig: unix.SIGKILL}
	if os.Getuid() != 0 {
		userns.As(maker.SysProcAttr, 0, 0)
	}
	if err := maker.Start(); err != nil {
		return err
	}
	s.ipc, err = os.Open(fmt.Sprintf("/proc/%d/ns/ipc", maker.Process.Pid))
	_ = maker.Process.Kill()
	_ = maker.Wait()
	if err == nil {
		err = unix.Setns(int(s.ipc.Fd()), unix.CLONE_NEWIPC)
	}
	if err == nil {
		err = setSysctls(s.spec.IPC)
	}
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: an account needs Linux 6.9 or later for that", err)
	}
	return err
}

// prepareNetwork brings up the loopback device, and mounts the network's /sys. A container with a user namespace of its
// own could not do that.
func (s *shim) prepareNetwork() error {
	const flags = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if s.mount(SysfsDir, "sysfs", flags, "") != nil { // as where parts of the machine's are hidden
		if err := unix.Mount("/sys", filepath.Join(s.dir, SysfsDir), "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("mount /sys: %w", err)
		}
	}
	return userns.LoopbackUp()
}

// prepareNative sets up what a container in the machine's kernel needs: its root file system, IPC namespace, memory
// files, supervisor and terminals.
func (s *shim) prepareNative() (err error) {
	if s.spec.Native.HideCgroups {
		const cgroups = "/sys/fs/cgroup"
		err := unix.Mount("none", cgroups, "tmpfs", unix.MS_RDONLY, "")
		if err == nil {
			s.mounts = append(s.mounts, cgroups)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("hide %s: %w", cgroups, err)
		}
	}
	root := filepath.Join(s.dir, BundleDir, "rootfs")
	if err := s.spec.Native.mountRoot(cmp.Or(s.spec.Files, s.dir), root, s.spec.Build); err != nil {
		return err
	}
	s.mounts = append(s.mounts, root)
	if !s.spec.Build {
		if err := s.addInitFiles(root); err != nil {
			return fmt.Errorf("add /.dockerenv and /etc/mtab: %w", err)
		}
	}
	if len(s.spec.IPC) > 0 {
		if err := s.prepareIPC(); err != nil {
			return err
		}
	}
	if s.spec.MemoryLimit > 0 {
		if err := errors.Join(s.mount(LimitsDir, "tmpfs", 0, "mode=755"), s.showMemory(0)); err != nil {
			return fmt.Errorf("show the limit of memory: %w", err)
		}
	}
	if s.spec.Supervisor != (supervisor.Config{}) {
		runtime.GOMAXPROCS(2) // with one, Go would wake another thread whenever a tracer waits
		if s.supervisor, err = supervisor.New(s.spec.Supervisor, s.used.Load); err != nil {
			return err
		}
	}
	if !s.spec.Launch {
		go reapOrphans()
		s.program, err = os.Open("/proc/self/exe") // its launchers stay outside of the container
		return err
	}
	options := "newinstance,ptmxmode=0666,mode=0620"
	if !s.spec.Supervisor.Users {
		options += ",gid=5"
	}
	if err := s.mount(TerminalsDir, "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, options); err != nil {
		return err
	}
	s.program, err = native.OpenProgram(s.spec.Runtime[0])
	return err
}

// mount mounts a new file system in the container's directory.
func (s *shim) mount(name, kind string, flags uintptr, options string) error {
	dir := filepath.Join(s.dir, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(kind, dir, kind, flags, options); err != nil {
		return fmt.Errorf("mount %s: %w", kind, err)
	}
	s.mounts = append(s.mounts, dir)
	return nil
}

// unmount removes the container's mounts from the shim's namespace, so that no later shim inherits them. The kernel
// frees them when the returned files are closed, which for an overlay waits for the disk.
func (s *shim) unmount() (last []*os.File) {
	for _, path := range slices.Backward(s.mounts) {
		if f, err := os.OpenFile(path, unix.O_PATH, 0); err == nil {
			last = append(last, f)
		}
		_ = unix.Unmount(path, unix.MNT_DETACH) // it is gone if the engine has removed the container already
	}
	return last
}

// Open opens the subpath with O_PATH. A link that leads out of the volume is an error.
func (p Subpath) Open() (*os.File, error) {
	root, err := os.OpenRoot(p.Volume)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	if _, err := root.Stat(p.Path); err != nil {
		return nil, err
	}
	volume, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	defer volume.Close()
	fd, err := native.Root(volume.Fd()).Open(p.Path, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), p.Path), nil
}

func (p Subpath) mount() error {
	from, err := p.Open()
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	_ = os.Remove(p.To) // of the last start
	if info.IsDir() {
		err = os.Mkdir(p.To, 0o700)
	} else {
		err = os.WriteFile(p.To, nil, 0o600)
	}
	if err != nil {
		return err
	}
	return unix.Mount(fmt.Sprintf("/proc/self/fd/%d", from.Fd()), p.To, "", unix.MS_BIND|unix.MS_REC, "")
}

// Changes returns the directory with what a container in the machine's kernel has written, in the form of an overlay's
// upper layer; "" if it has a copy of its image instead.
func Changes(dir string) string {
	if _, err := os.Stat(filepath.Join(dir, copyDir)); err == nil {
		return ""
	}
	return filepath.Join(dir, changesDir)
}
