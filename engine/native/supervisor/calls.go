package supervisor

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// A filter tells the tracer which call it has stopped, so the tracer needs no numbers of any architecture. The calls
// for groups follow those for users.
const (
	callGet = 2 * (iota + 0x100)
	callGetEffective
	callGetAll
	callSet
	callSetRE
	callSetRES
	callSetFS
	callGetGroups
	callSetGroups
	callCapset
	callKeepCaps
	callSecurebits
	callClone
	callSysinfo
	callSetAttribute
	callSetIPC
	callPeer

	forGroup = 1
	// narrow is added for a call whose 32-bit version has narrower values, such as the 16-bit IDs of getuid, which
	// getuid32 replaces. The tracer leaves that version to the kernel.
	narrow = 0x1000
)

// maxGroups bounds the memory that a thread takes in the shim.
const maxGroups = 1024

// secureKeepCaps are SECBIT_NO_SETUID_FIXUP and SECBIT_KEEP_CAPS.
const secureKeepCaps = 1<<2 | 1<<4

// Profile returns the seccomp profile that supervised processes need.
func (c Config) Profile() *specs.LinuxSeccomp {
	p := &specs.LinuxSeccomp{DefaultAction: specs.ActAllow, Architectures: []specs.Arch{specs.ArchX86, specs.ArchARM}}
	add := func(action specs.LinuxSeccompAction, data uint, name string, args ...specs.LinuxSeccompArg) {
		p.Syscalls = append(p.Syscalls,
			specs.LinuxSyscall{Names: []string{name}, Action: action, ErrnoRet: &data, Args: args})
	}
	// No process escapes its tracer. The flags of clone3 are out of a filter's reach.
	add(specs.ActErrno, uint(unix.EPERM), "clone",
		specs.LinuxSeccompArg{Op: specs.OpMaskedEqual, Value: unix.CLONE_UNTRACED, ValueTwo: unix.CLONE_UNTRACED})
	add(specs.ActErrno, uint(unix.ENOSYS), "clone3")
	for _, name := range []string{"clone", "fork", "vfork"} {
		add(specs.ActTrace, callClone, name)
	}
	if c.Memory > 0 {
		add(specs.ActTrace, callSysinfo+narrow, "sysinfo")
	}
	if !c.Users {
		return p
	}
	both := func(call uint, name string) {
		add(specs.ActTrace, call+narrow, name)
		add(specs.ActTrace, call, name+"32")
	}
	for i, name := range []string{"get", "gete", "getres", "set", "setre", "setres", "setfs"} {
		both(callGet+2*uint(i), name+"uid")
		both(callGet+2*uint(i)+forGroup, name+"gid")
	}
	both(callGetGroups, "getgroups")
	both(callSetGroups, "setgroups")
	add(specs.ActTrace, callCapset, "capset")
	add(specs.ActTrace, callKeepCaps, "prctl", specs.LinuxSeccompArg{Op: specs.OpEqualTo, Value: unix.PR_SET_KEEPCAPS})
	add(specs.ActTrace, callSecurebits, "prctl",
		specs.LinuxSeccompArg{Op: specs.OpEqualTo, Value: unix.PR_SET_SECUREBITS})
	for _, name := range []string{"chown", "chown32", "fchown", "fchown32", "lchown", "lchown32", "fchownat"} {
		add(specs.ActErrno, 0, name)
	}
	return p
}

// Corrections returns a second profile for emulated users. It stops the calls that the kernel makes, but whose results
// may be wrong because it knows only one user.
func Corrections() *specs.LinuxSeccomp {
	p := &specs.LinuxSeccomp{DefaultAction: specs.ActAllow, Architectures: []specs.Arch{specs.ArchX86, specs.ArchARM}}
	add := func(data uint, names string, args ...specs.LinuxSeccompArg) {
		p.Syscalls = append(p.Syscalls,
			specs.LinuxSyscall{Names: strings.Fields(names), Action: specs.ActTrace, ErrnoRet: &data, Args: args})
	}
	is := func(index uint, mask, value uint64) specs.LinuxSeccompArg {
		return specs.LinuxSeccompArg{Index: index, Op: specs.OpMaskedEqual, Value: mask, ValueTwo: value}
	}
	add(callSetAttribute, "setxattr lsetxattr fsetxattr")
	add(callSetIPC, "shmctl msgctl", is(1, math.MaxUint8, unix.IPC_SET))
	add(callSetIPC, "semctl", is(2, math.MaxUint8, unix.IPC_SET))
	add(callPeer, "getsockopt", is(1, math.MaxUint32, unix.SOL_SOCKET), is(2, math.MaxUint32, unix.SO_PEERCRED))
	return p
}

// ignoreUnknownUser lets a call succeed without effect, as chown does, if it has named a user that the kernel lacks.
func ignoreUnknownUser(result int64) int64 {
	if result == failure(unix.EINVAL) {
		return 0
	}
	return result
}

// correctPeer puts the emulated user into the struct ucred of a Unix socket's peer, if that is in this container.
func (s *Supervisor) correctPeer(th *thread, at, sizeAt uint64) {
	var size, pid [1]int32
	if read(th.id, sizeAt, size[:]) != 0 || size[0] < unix.SizeofUcred || read(th.id, at, pid[:]) != 0 {
		return
	}
	if peer, found := s.users.find(int(pid[0])); found {
		_ = write(th.id, at+4, []identity{peer}) // the kernel has just written there
	}
}

func failure(e unix.Errno) int64 { return -int64(e) }

// answer returns the result of a call, unless the kernel has to make it.
func (t *Tracer) answer(th *thread, c call) (result int64, answered bool) {
	if c.data&narrow != 0 && !c.wide() {
		return 0, false
	}
	switch which := c.data &^ narrow; which {
	case callClone:
		if th.inside && !t.s.reserve() {
			return failure(unix.EAGAIN), true
		}
		th.cloning = true
		t.cloning++
	case callSysinfo:
		return t.s.sysinfo(th, c.args[0]), true
	case callSetAttribute:
		if strings.HasPrefix(readText(th.id, c.args[1]), "system.posix_acl_") {
			th.correct = ignoreUnknownUser
		}
	case callSetIPC:
		th.correct = ignoreUnknownUser
	case callPeer:
		th.correct = func(result int64) int64 {
			if result == 0 {
				t.s.correctPeer(th, c.args[3], c.args[4])
			}
			return result
		}
	case callCapset:
		var sets [2]uint32 // effective, permitted
		if read(th.id, c.args[1], sets[:]) == 0 {
			th.permitted &= sets[1]
			th.effective = th.permitted & sets[0]
		}
	case callKeepCaps:
		th.keepCaps = c.args[1] != 0
	case callSecurebits:
		th.keepCaps = c.args[1]&secureKeepCaps != 0
	case callGetGroups:
		return th.getGroups(int32(c.args[0]), c.args[1]), true
	case callSetGroups:
		return th.setGroups(t.s.capable(th, unix.CAP_SETGID), uint32(c.args[0]), c.args[1]), true
	default:
		if which >= callGet && which < callGetGroups {
			return t.answerIDs(th, which, c.args), true
		}
		return failure(unix.ENOSYS), true // stopped by a filter of the container's own, as if there were no tracer
	}
	return 0, false
}

// answerIDs answers the calls that get and set the IDs of a user or a group.
func (t *Tracer) answerIDs(th *thread, which uint32, args [6]uint64) (result int64) {
	i, capability := &th.user, unix.CAP_SETUID
	if which&forGroup != 0 {
		i, capability = &th.group, unix.CAP_SETGID
	}
	which &^= forGroup
	old := th.user
	privileged := which >= callSet && t.s.capable(th, capability)
	first, second, third := uint32(args[0]), uint32(args[1]), uint32(args[2])
	switch which {
	case callGet:
		return int64(i.real)
	case callGetEffective:
		return int64(i.effective)
	case callGetAll:
		for n, id := range []uint32{i.real, i.effective, i.saved} {
			result = min(result, failure(write(th.id, args[n], []uint32{id})))
		}
		return result
	case callSetFS:
		return int64(i.setFS(privileged, first))
	case callSet:
		result = failure(i.set(privileged, first))
	case callSetRE:
		result = failure(i.setRE(privileged, first, second))
	case callSetRES:
		result = failure(i.setRES(privileged, first, second, third))
	}
	th.userChanged(old)
	t.s.users.set(th)
	if old.has(0) && !th.user.has(0) {
		th.began = time.Now()
	}
	return result
}

// capable reports whether a thread has an emulated capability, and its container has it.
func (s *Supervisor) capable(th *thread, capability int) bool {
	if th.effective&(1<<capability) == 0 {
		return false
	}
	field := s.status(th.id)
	effective, _ := strconv.ParseUint(field("CapEff"), 16, 64)
	bounding, _ := strconv.ParseUint(field("CapBnd"), 16, 64)
	return (effective|bounding)&(1<<capability) != 0
}

func (th *thread) getGroups(size int32, list uint64) int64 {
	if size != 0 && int(size) < len(th.groups) {
		return failure(unix.EINVAL)
	}
	if size != 0 && write(th.id, list, th.groups) != 0 {
		return failure(unix.EFAULT)
	}
	return int64(len(th.groups))
}

func (th *thread) setGroups(privileged bool, size uint32, list uint64) int64 {
	switch {
	case !privileged:
		return failure(unix.EPERM)
	case size > maxGroups:
		return failure(unix.EINVAL)
	}
	groups := make([]uint32, size)
	if errno := read(th.id, list, groups); errno != 0 {
		return failure(errno)
	}
	slices.Sort(groups)
	th.groups = groups
	return 0
}

// sysinfo describes a machine with the container's memory.
func (s *Supervisor) sysinfo(th *thread, to uint64) int64 {
	var i unix.Sysinfo_t
	_ = unix.Sysinfo(&i)
	i.Unit, i.Totalram = 1, min(i.Totalram*uint64(i.Unit), uint64(s.cfg.Memory))
	i.Freeram = i.Totalram - min(i.Totalram, uint64(s.used()))
	i.Sharedram, i.Bufferram, i.Totalswap, i.Freeswap = 0, 0, 0, 0
	return failure(write(th.id, to, []unix.Sysinfo_t{i}))
}
