package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// firstID is the user ID on this machine to which a SystemdHost's root is mapped. Its other users follow.
const firstID = 1_900_000_000

// SystemdHost is a server that runs systemd, logind, cron and sshd in a container: this machine's, or those of Debian
// 13. It has no polkit, and ada may use sudo. Tests log in from the laptop.
//
// The container has its own user namespace, in which root is an ordinary user of this machine. It therefore cannot
// change this machine's kernel or files, or power it off. It sees nothing of this machine but a /usr, read-only.
type SystemdHost struct {
	// Name is also in the laptop's /etc/hosts, with the address Addr.
	Name, Addr string

	hosts *Hosts
	usr   string // the directory with its programs
	root  string // its root directory
	group string // its control group

	init *exec.Cmd
	off  chan struct{} // closed when init has ended
}

// AddSystemdHost adds the host "server" with this machine's programs. It is switched off.
func (s *Hosts) AddSystemdHost(t testing.TB) *SystemdHost {
	t.Helper()
	return s.AddNamedSystemdHost(t, "server", 100)
}

// AddNamedSystemdHost is AddSystemdHost for a host with the address 192.0.2.number.
func (s *Hosts) AddNamedSystemdHost(t testing.TB, name string, number int) *SystemdHost {
	t.Helper()
	skiptest.Program(t, "/usr/lib/systemd/systemd", "systemd")
	skiptest.Program(t, "dbus-daemon", "dbus")
	skiptest.Program(t, "sudo", "sudo")
	if _, err := os.Stat("/usr/share/pam-configs/systemd"); err != nil {
		skiptest.Lacks(t, "logins get no session without the package libpam-systemd: %v", err)
	}
	h := s.newSystemdHost(t, name, number, "/usr")
	h.install(t, borrowSettings)
	return h
}

// newSystemdHost returns a host with the address 192.0.2.number, whose disk has only the result of prepareDisk.
func (s *Hosts) newSystemdHost(t testing.TB, name string, number int, usr string) *SystemdHost {
	t.Helper()
	group, err := os.MkdirTemp(cgroup2(t), tempPrefix())
	if err != nil {
		skiptest.Lacks(t, "no control group can be made here: %v", err)
	}
	t.Cleanup(func() { removeGroup(t, group) })
	root, err := os.MkdirTemp("", tempPrefix())
	if err != nil {
		t.Fatal(err)
	}
	h := &SystemdHost{Name: name, Addr: fmt.Sprint("192.0.2.", number), hosts: s, usr: usr, root: root, group: group}
	t.Cleanup(func() { h.remove(t) })

	must(t, "sh", nil, "-ec", prepareDisk, "sh", s.Laptop.disk, root, name, h.Addr, "127.0.0.1 localhost "+name)
	s.Laptop.AppendToEtc(t, "hosts", h.Addr+" "+name+"\n")
	watchStatus(t, h.status)
	return h
}

func (h *SystemdHost) status(ctx context.Context) ([]byte, error) {
	if h.init == nil || h.IsOff() {
		return nil, errOff
	}
	return h.Command(ctx, statusScript).Output()
}

// install completes the host's disk with prepareSystemdDisk and a script that adds a distribution's settings. The
// script runs in the host's root directory.
func (h *SystemdHost) install(t testing.TB, script string, args ...string) {
	t.Helper()
	must(t, "sh", nil, "-ec", prepareSystemdDisk, "sh", h.root, h.Name, h.Addr)
	must(t, "env", nil, append([]string{"-C", h.root, "sh", "-ec", script, "sh"}, args...)...)
	err := filepath.Walk(h.root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		owner := info.Sys().(*syscall.Stat_t)
		return os.Lchown(path, firstID+int(owner.Uid), firstID+int(owner.Gid))
	})
	if err != nil {
		t.Fatal(err)
	}
}

// cgroup2 returns where the control groups of version 2 are mounted.
func cgroup2(t testing.TB) string {
	t.Helper()
	for _, dir := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		if _, err := os.Stat(filepath.Join(dir, "cgroup.controllers")); err == nil {
			return dir
		}
	}
	skiptest.Lacks(t, "this machine has no control groups of version 2")
	return ""
}

// removeGroup removes a control group with all that are below it.
func removeGroup(t testing.TB, group string) {
	Eventually(t, time.Minute, "remove "+group, func() error {
		var dirs []string
		err := filepath.WalkDir(group, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				dirs = append(dirs, path)
			}
			return err
		})
		for _, dir := range slices.Backward(dirs) {
			err = errors.Join(err, os.Remove(dir))
		}
		return err
	})
}

func (h *SystemdHost) remove(t testing.TB) {
	if h.init != nil {
		_ = h.init.Process.Kill() // it may have ended
		<-h.off
	}
	if t.Failed() {
		for _, name := range []string{"var/log/console", "home/ada/.local/share/meshswarm/log"} {
			log := h.ReadFile(name)
			t.Logf("%s of %s:\n%s", name, h.Name, log[max(0, len(log)-4<<10):])
		}
	}
	if err := os.RemoveAll(h.root); err != nil {
		t.Error(err)
	}
}

// URL returns the ssh URL of ada's account on the host.
func (h *SystemdHost) URL() string { return "ssh://ada@" + h.Name }

// ReadFile returns a file on the host's disk, or "" if there is none.
func (h *SystemdHost) ReadFile(name string) string {
	text, _ := os.ReadFile(filepath.Join(h.root, name))
	return string(text)
}

// SwitchOn boots the host, and returns when it accepts logins.
func (h *SystemdHost) SwitchOn(t testing.TB) {
	t.Helper()
	started := make(chan error)
	h.off = make(chan struct{})
	go func() {
		defer close(h.off)
		// The thread gets its own mounts, so it must end with this goroutine. If the test dies, init dies with it.
		runtime.LockOSThread()
		init, err := h.startInit()
		h.init = init
		started <- err
		if err == nil {
			_ = init.Wait() // a container powers off by a signal
		}
	}()
	if err := <-started; err != nil {
		skiptest.Lacks(t, "no container can be started here: %v", err)
	}

	// Each boot gets a new veth pair, because the kernel removes the previous pair asynchronously.
	pid := fmt.Sprint(h.init.Process.Pid)
	netns, port := h.hosts.Laptop.Netns, "port"+pid
	hardwareAddr := append(net.HardwareAddr{2, 0}, net.ParseIP(h.Addr).To4()...)
	h.hosts.IP("-n", netns, "link", "add", port, "type", "veth", "peer", "name", "eth0",
		"address", hardwareAddr.String(), "netns", pid)
	h.hosts.IP("-n", netns, "link", "set", port, "master", "switch", "up")
	login := "ssh -o ConnectTimeout=10 " + h.URL() + " printenv XDG_SESSION_ID"
	Eventually(t, time.Minute, "a login on "+h.Name, func() error {
		if out, err := h.hosts.Laptop.Run(login); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// startInit starts the container's first process. It changes the mounts of the calling thread.
func (h *SystemdHost) startInit() (*exec.Cmd, error) {
	if err := h.mountRoot(); err != nil {
		return nil, err
	}
	console, err := os.Create(filepath.Join(h.root, "var/log/console"))
	if err != nil {
		return nil, err
	}
	defer console.Close()
	group, err := h.openNewGroup()
	if err != nil {
		return nil, err
	}
	defer group.Close()

	init := exec.Command("sh", "-ec", bootSystemdHost)
	init.Env = []string{"PATH=/usr/sbin:/usr/bin", "container=lab"}
	init.Stdout, init.Stderr = console, console
	init.SysProcAttr = inUserNamespace()
	init.SysProcAttr.Cloneflags |= unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWUTS |
		unix.CLONE_NEWIPC | unix.CLONE_NEWCGROUP
	init.SysProcAttr.UseCgroupFD, init.SysProcAttr.CgroupFD = true, int(group.Fd())
	if err := init.Start(); err != nil {
		return nil, err
	}
	return init, nil
}

// openNewGroup makes the control group of one boot, and delegates it to the container's root.
func (h *SystemdHost) openNewGroup() (*os.File, error) {
	group, err := os.MkdirTemp(h.group, "boot")
	if err != nil {
		return nil, err
	}
	for _, name := range []string{".", "cgroup.procs", "cgroup.subtree_control", "cgroup.threads"} {
		if err := os.Chown(filepath.Join(group, name), firstID, firstID); err != nil {
			return nil, err
		}
	}
	if err := os.Chmod(group, 0o755); err != nil {
		return nil, err
	}
	return os.Open(group)
}

// inUserNamespace makes a process root of a new user namespace with the container's users.
func inUserNamespace() *syscall.SysProcAttr {
	ids := []syscall.SysProcIDMap{{HostID: firstID, Size: 1 << 18}}
	return &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER,
		UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true,
		Credential: &syscall.Credential{},
		Setsid:     true,
		Pdeathsig:  syscall.SIGKILL,
	}
}

// mountRoot gives the calling thread its own mounts, with the host's disk at /mnt and its /usr in it. That
// mount maps the owners of files to the container's users, so that sudo and crontab work.
func (h *SystemdHost) mountRoot() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("make a mount namespace: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	if err := unix.Mount(h.root, "/mnt", "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount the disk: %w", err)
	}
	users, err := openUserNamespace()
	if err != nil {
		return fmt.Errorf("make a user namespace: %w", err)
	}
	defer users.Close()
	usr, err := unix.OpenTree(unix.AT_FDCWD, h.usr, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("open /usr: %w", err)
	}
	defer unix.Close(usr)
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP | unix.MOUNT_ATTR_RDONLY, Userns_fd: uint64(users.Fd())}
	if err := unix.MountSetattr(usr, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		return fmt.Errorf("map the owners of /usr: %w", err)
	}
	return unix.MoveMount(usr, "", unix.AT_FDCWD, "/mnt/usr", unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// openUserNamespace returns a user namespace with the container's users, and without processes.
func openUserNamespace() (*os.File, error) {
	holder := exec.Command("sleep", "infinity")
	holder.SysProcAttr = inUserNamespace()
	if err := holder.Start(); err != nil {
		return nil, err
	}
	defer func() {
		_ = holder.Process.Kill()
		_ = holder.Wait()
	}()
	return os.Open(fmt.Sprintf("/proc/%d/ns/user", holder.Process.Pid))
}

// Run runs a script as ada, over ssh from the laptop, and returns all its output.
func (h *SystemdHost) Run(script string) (string, error) {
	return h.hosts.Laptop.Run(h.overSSH(script))
}

// Login is Run for a script that has to succeed.
func (h *SystemdHost) Login(t testing.TB, script string) string {
	t.Helper()
	return h.hosts.Laptop.Must(t, h.overSSH(script))
}

// Command is like Run, but returns the command, and has no time limit.
func (h *SystemdHost) Command(ctx context.Context, script string) *exec.Cmd {
	return h.hosts.Laptop.Command(ctx, h.overSSH(script))
}

// Upload copies a file of this machine to a path below ada's home directory, and makes it executable.
func (h *SystemdHost) Upload(t testing.TB, source, target string) {
	t.Helper()
	file, err := os.Open(source)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	cmd := h.Command(t.Context(), "install -D /dev/stdin "+target)
	cmd.Stdin = file
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("copy %s to %s: %v\n%s", source, h.Name, err, out)
	}
}

// overSSH returns the laptop's command that runs a script on the host.
func (h *SystemdHost) overSSH(script string) string {
	script = "PATH=$HOME/.local/bin:$PATH; set -e; " + script
	return "ssh " + h.URL() + " '" + strings.ReplaceAll(script, "'", `'\''`) + "'"
}

// Root runs a script as the host's root, outside of any login. It has to succeed.
func (h *SystemdHost) Root(t testing.TB, script string) string {
	t.Helper()
	return must(t, "nsenter", nil, "--target", fmt.Sprint(h.init.Process.Pid), "--all",
		"env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", script)
}

// BeginShutdown asks logind to power the host off, as its power button does.
func (h *SystemdHost) BeginShutdown(t testing.TB) {
	t.Helper()
	h.hosts.Disturb()
	h.Root(t, "systemd-run --quiet --no-block systemctl poweroff")
}

// AwaitOff returns when the host has powered itself off.
func (h *SystemdHost) AwaitOff(t testing.TB) {
	t.Helper()
	select {
	case <-h.off:
		h.hosts.Disturb()
	case <-time.After(3 * time.Minute):
		t.Fatalf("%s has not powered off", h.Name)
	}
}

// IsOff reports whether the host has powered itself off. It also does that for a reboot.
func (h *SystemdHost) IsOff() bool {
	select {
	case <-h.off:
		h.hosts.Disturb()
		return true
	default:
		return false
	}
}
