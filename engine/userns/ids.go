package userns

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	osuser "os/user"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/moby/sys/user"
	"golang.org/x/sys/unix"
)

// awaitEnv names the descriptor by which a process learns that its user namespace has users.
const awaitEnv = "meshswarm_userns_ready"

// IDs are the users and groups that the processes of a user namespace can have.
type IDs struct {
	UIDs, GIDs []syscall.SysProcIDMap
	// helpers is set if only newuidmap and newgidmap can assign these IDs.
	helpers bool
	// none: there is no namespace, and processes are the account itself.
	none bool
}

// None returns the IDs of an account without user namespaces. They are those of Own, but Start makes no namespace for
// them.
func None() IDs {
	ids := Own()
	ids.none = true
	return ids
}

// InNamespace reports whether Start makes a user namespace.
func (i IDs) InNamespace() bool { return !i.none }

// Own returns the IDs that this account can map without newuidmap: all if it is root, else only itself, as root.
func Own() IDs {
	if os.Getuid() == 0 {
		all := []syscall.SysProcIDMap{{Size: 1 << 31}}
		return IDs{UIDs: all, GIDs: all}
	}
	return IDs{
		UIDs: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GIDs: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
}

// ErrNoRange is wrapped by the error of Range if the account is not set up for a range.
var ErrNoRange = errors.New("the account has no range of user IDs")

// proven is the Key of the last range that newuidmap and newgidmap have assigned.
var proven atomic.Value

// Range returns all IDs that this account is entitled to: its own, and its ranges in /etc/subuid and /etc/subgid. The
// error says why it cannot use the ranges now. Range runs newuidmap and newgidmap to find that out.
func Range() (IDs, error) {
	own := Own()
	if !own.Single() {
		return own, nil
	}
	more := IDs{UIDs: subordinate(own.UIDs, "/etc/subuid"), GIDs: subordinate(own.GIDs, "/etc/subgid"), helpers: true}
	if len(more.UIDs) == 1 || len(more.GIDs) == 1 {
		return own, fmt.Errorf("%w in /etc/subuid and /etc/subgid", ErrNoRange)
	}
	for _, helper := range []string{"newuidmap", "newgidmap"} {
		if _, err := exec.LookPath(helper); err != nil {
			return more, fmt.Errorf("%w, because %s is not installed", ErrNoRange, helper)
		}
	}
	if proven.Load() != more.Key() {
		cmd := Idle("/proc/self/exe")
		if err := more.Start(cmd); err != nil {
			return more, err
		}
		_ = cmd.Wait() // it has had its users
		proven.Store(more.Key())
	}
	return more, nil
}

// Available returns the users that this account can have now: its Range, or else its Own.
func Available() IDs {
	if ids, err := Range(); err == nil {
		return ids
	}
	return Own()
}

// subordinate returns a mapping with the ranges that a file has for this account.
func subordinate(ids []syscall.SysProcIDMap, file string) []syscall.SysProcIDMap {
	uid := strconv.Itoa(os.Getuid())
	name := uid
	if u, err := osuser.LookupId(uid); err == nil {
		name = u.Username
	}
	ranges, err := user.ParseSubIDFileFilter(file, func(s user.SubID) bool { return s.Name == name || s.Name == uid })
	if err != nil {
		return ids
	}
	next := 1
	for _, r := range ranges {
		ids = append(ids, syscall.SysProcIDMap{ContainerID: next, HostID: int(r.SubID), Size: int(r.Count)})
		next += int(r.Count)
	}
	return ids
}

// Single reports whether there is no user besides root.
func (i IDs) Single() bool { return len(i.UIDs) == 1 && i.UIDs[0].Size == 1 }

// Key is a short name for this mapping. It labels files, whose owners on the host would mean other users under another
// mapping.
func (i IDs) Key() string {
	var b strings.Builder
	for _, m := range append(i.UIDs[:len(i.UIDs):len(i.UIDs)], i.GIDs...) {
		fmt.Fprintf(&b, "%x.", m.HostID)
	}
	return b.String() + strconv.FormatInt(int64(i.UIDs[len(i.UIDs)-1].Size), 16)
}

// As makes a process start in a user namespace of its own, in which this process's user and group appear as uid and
// gid. It keeps all capabilities there, even if it is not root.
func As(attr *syscall.SysProcAttr, uid, gid int) {
	attr.Cloneflags |= syscall.CLONE_NEWUSER
	attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: os.Getuid(), Size: 1}}
	attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: os.Getgid(), Size: 1}}
	attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid), NoSetGroups: true}
	for c := uintptr(0); unix.Prctl(unix.PR_CAPBSET_READ, c, 0, 0, 0) == nil; c++ { // up to the kernel's last
		attr.AmbientCaps = append(attr.AmbientCaps, c)
	}
}

// Start starts this program as root of a new user namespace with these IDs. Cmd's other namespaces belong to it.
func (i IDs) Start(cmd *exec.Cmd) error {
	if i.none {
		return cmd.Start()
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	attr := cmd.SysProcAttr
	attr.Cloneflags |= syscall.CLONE_NEWUSER
	if !i.helpers {
		attr.UidMappings, attr.GidMappings = i.UIDs, i.GIDs
		attr.GidMappingsEnableSetgroups = !i.Single()
		return cmd.Start()
	}
	ready, done, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	defer done.Close()
	if cmd.Env == nil {
		cmd.Env = os.Environ()
	}
	cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%d", awaitEnv, 3+len(cmd.ExtraFiles)))
	cmd.ExtraFiles = append(cmd.ExtraFiles, ready)
	if err := cmd.Start(); err != nil {
		return err
	}
	if err = assign("newuidmap", cmd.Process.Pid, i.UIDs); err == nil {
		err = assign("newgidmap", cmd.Process.Pid, i.GIDs)
	}
	if err == nil {
		_, err = done.Write([]byte{1})
	}
	if err != nil {
		return errors.Join(err, cmd.Process.Kill(), ignoreExit(cmd.Wait()))
	}
	return nil
}

func ignoreExit(err error) error {
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil
	}
	return err
}

// assign calls newuidmap or newgidmap.
func assign(helper string, pid int, ids []syscall.SysProcIDMap) error {
	args := []string{strconv.Itoa(pid)}
	for _, m := range ids {
		args = append(args, strconv.Itoa(m.ContainerID), strconv.Itoa(m.HostID), strconv.Itoa(m.Size))
	}
	out, err := exec.Command(helper, args...).CombinedOutput()
	if err == nil {
		return nil
	}
	said := cmp.Or(strings.Join(strings.Fields(strings.TrimPrefix(string(out), helper+":")), " "), err.Error())
	if set, _ := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0); set == 1 {
		return fmt.Errorf("%s fails (%s), because the node may not gain privileges: start it without "+
			"NoNewPrivileges in its unit, or no-new-privileges in its container", helper, said)
	}
	return fmt.Errorf("%s fails (%s): it must be set-user-ID root, and the account needs a name", helper, said)
}

// await blocks a child of Start until newuidmap and newgidmap have mapped its IDs. It then executes the program again,
// because only an exec grants root's capabilities. In any other process it returns at once.
func await() {
	fd, err := strconv.Atoi(os.Getenv(awaitEnv))
	if err != nil {
		return
	}
	ready := os.NewFile(uintptr(fd), "ready")
	if _, err := io.ReadFull(ready, make([]byte, 1)); err != nil {
		os.Exit(1) // Start says why
	}
	_ = ready.Close()
	_ = os.Unsetenv(awaitEnv)
	err = syscall.Exec("/proc/self/exe", os.Args, os.Environ())
	fmt.Fprintln(os.Stderr, "start again with the namespace's users:", err)
	os.Exit(1)
}
