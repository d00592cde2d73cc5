package locks

import (
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/errors/linuxerr"
	"gvisor.dev/gvisor/pkg/sentry/arch"
	"gvisor.dev/gvisor/pkg/sentry/fsimpl/lock"
	"gvisor.dev/gvisor/pkg/sentry/kernel"
	"gvisor.dev/gvisor/pkg/sentry/vfs"
)

// Share replaces flock, fcntl, write and writev in gVisor's table of system calls. Call it once, before the sentry
// boots.
func Share() {
	for _, calls := range kernel.SyscallTables() {
		replace(calls, unix.SYS_FLOCK, flock, func(operation int32) bool {
			return operation&^linux.LOCK_NB == linux.LOCK_SH || operation&^linux.LOCK_NB == linux.LOCK_EX
		})
		replace(calls, unix.SYS_FCNTL, fcntl, func(command int32) bool {
			isPOSIXLock := command >= linux.F_GETLK && command <= linux.F_SETLKW
			isOFDLock := command >= linux.F_OFD_GETLK && command <= linux.F_OFD_SETLKW
			return isPOSIXLock || isOFDLock
		})
		replaceWrite(calls, unix.SYS_WRITE)
		replaceWrite(calls, unix.SYS_WRITEV)
		calls.Init()
	}
}

type handler func(*kernel.Task, *vfs.FileDescription, *table, arch.SyscallArguments) error

// replace passes a system call to a handler if its file is on the machine, and if wanted accepts its second argument.
func replace(calls *kernel.SyscallTable, number uintptr, handle handler, wanted func(int32) bool) {
	call := calls.Table[number]
	original := call.Fn
	call.Fn = func(task *kernel.Task, _ uintptr, args arch.SyscallArguments) (uintptr, *kernel.SyscallControl, error) {
		if !wanted(args[1].Int()) {
			return original(task, number, args)
		}
		file := task.GetFile(args[0].Int())
		if file == nil {
			return 0, nil, linuxerr.EBADF
		}
		defer file.DecRef(task)
		if t := tableOf(file, number == unix.SYS_FLOCK); t != nil {
			return 0, nil, handle(task, file, t, args)
		}
		return original(task, number, args)
	}
	calls.Table[number] = call
}

func flock(task *kernel.Task, file *vfs.FileDescription, t *table, args arch.SyscallArguments) error {
	r := request{span: span{wholeFile, unix.F_RDLCK}, owner: file, pid: int32(task.TGIDInRoot())}
	if args[1].Int()&linux.LOCK_EX != 0 {
		r.kind = unix.F_WRLCK
	}
	releaseAtClose(file)
	return t.lock(task, r, args[1].Int()&linux.LOCK_NB == 0)
}

func fcntl(task *kernel.Task, file *vfs.FileDescription, t *table, args arch.SyscallArguments) error {
	var arg linux.Flock
	if _, err := arg.CopyIn(task, args[2].Pointer()); err != nil {
		return err
	}
	command := args[1].Int()
	r, err := requestOf(task, file, arg, command >= linux.F_OFD_GETLK)
	switch {
	case err != nil:
		return err
	case command == linux.F_GETLK || command == linux.F_OFD_GETLK:
		return getLock(task, t, r, arg, args[2])
	case r.kind == unix.F_UNLCK:
		return file.UnlockPOSIX(task, r.owner, r.LockRange)
	case r.kind == unix.F_RDLCK && !file.IsReadable(), r.kind == unix.F_WRLCK && !file.IsWritable():
		return linuxerr.EBADF
	}
	if err := t.lock(task, r, command == linux.F_SETLKW || command == linux.F_OFD_SETLKW); err != nil || r.pid < 0 {
		return err
	}
	// If another thread has closed the descriptor meanwhile, nothing would release the lock.
	now := task.GetFile(args[0].Int())
	if now != nil {
		defer now.DecRef(task)
	}
	if now != file {
		t.inner.UnlockRegion(r.owner, r.LockRange)
		return linuxerr.EBADF
	}
	return nil
}

// requestOf checks the argument of fcntl.
func requestOf(task *kernel.Task, file *vfs.FileDescription, arg linux.Flock, ofd bool) (request, error) {
	r := request{owner: task.FDTable(), pid: int32(task.TGIDInRoot())}
	if ofd {
		r = request{owner: file, pid: -1}
	}
	bytes, err := file.ComputeLockRange(task, uint64(arg.Start), uint64(arg.Len), arg.Whence)
	switch {
	case err != nil:
		return r, err
	case bytes.End > lock.LockEOF+1:
		return r, linuxerr.EOVERFLOW
	case ofd && arg.PID != 0, arg.Type != unix.F_RDLCK && arg.Type != unix.F_WRLCK && arg.Type != unix.F_UNLCK:
		return r, linuxerr.EINVAL
	}
	// gVisor's files end one byte before Linux's, and it would never release that byte.
	r.span = span{lock.LockRange{Start: min(bytes.Start, lock.LockEOF-1), End: min(bytes.End, lock.LockEOF)}, arg.Type}
	return r, nil
}

// getLock answers F_GETLK. The argument stays as it is, except for its type, if nothing is in the way.
func getLock(task *kernel.Task, t *table, r request, arg linux.Flock, to arch.SyscallArgument) error {
	if r.kind == unix.F_UNLCK {
		return linuxerr.EINVAL
	}
	found, err := t.test(r)
	if err != nil {
		return err
	}
	arg.Type = found.Type
	if found.Type != unix.F_UNLCK {
		arg = linux.Flock{Type: found.Type, Start: found.Start, Len: found.Len, PID: found.Pid}
		if names := task.PIDNamespace(); arg.PID > 0 {
			arg.PID = int32(names.IDOfTask(names.Root().TaskWithID(kernel.ThreadID(arg.PID))))
		}
	}
	_, err = arg.CopyOut(task, to.Pointer())
	return err
}
