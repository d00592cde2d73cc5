package locks

import (
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/context"
	"gvisor.dev/gvisor/pkg/errors/linuxerr"
	"gvisor.dev/gvisor/pkg/hostarch"
	"gvisor.dev/gvisor/pkg/safemem"
	"gvisor.dev/gvisor/pkg/sentry/arch"
	"gvisor.dev/gvisor/pkg/sentry/hostfd"
	"gvisor.dev/gvisor/pkg/sentry/kernel"
	syscalls "gvisor.dev/gvisor/pkg/sentry/syscalls/linux"
	"gvisor.dev/gvisor/pkg/sentry/vfs"
	"gvisor.dev/gvisor/pkg/usermem"
)

// replaceWrite makes write or writev append under the machine's own lock of the file. gVisor asks for the size and then
// writes there, over whatever another container has appended in between.
func replaceWrite(calls *kernel.SyscallTable, number uintptr) {
	call := calls.Table[number]
	original := call.Fn
	call.Fn = func(task *kernel.Task, _ uintptr, args arch.SyscallArguments) (uintptr, *kernel.SyscallControl, error) {
		file := task.GetFile(args[0].Int())
		if file == nil {
			return 0, nil, linuxerr.EBADF
		}
		var t *table
		if file.StatusFlags()&linux.O_APPEND != 0 && int(args[2].SizeT()) > 0 {
			t = tableOf(file, false)
		}
		if t == nil {
			file.DecRef(task) // the call may block for long
			return original(task, number, args)
		}
		defer file.DecRef(task)
		sequence := task.SingleIOSequence
		if number == unix.SYS_WRITEV {
			sequence = task.IovecsIOSequence
		}
		src, err := sequence(args[1].Pointer(), int(args[2].SizeT()), usermem.IOOpts{})
		if err != nil {
			return 0, nil, err
		}
		src.IO = appender{src.IO, t.handles}
		n, err := file.Write(task, src, vfs.WriteOptions{})
		task.IOUsage().AccountWriteSyscall(n)
		return uintptr(n), nil, syscalls.HandleIOError(task, n != 0, err, linuxerr.ERESTARTSYS, call.Name, file)
	}
	calls.Table[number] = call
}

// An appender wraps the program's memory that a write reads from. It appends the data to the file on the machine,
// whatever offset gVisor has chosen. gVisor does the rest of the write, and caches neither the content nor the size of
// files in mounts.
type appender struct {
	usermem.IO
	handles handles
}

// CopyInTo implements usermem.IO.
func (a appender) CopyInTo(
	ctx context.Context, from hostarch.AddrRangeSeq, _ safemem.Writer, opts usermem.IOOpts,
) (int64, error) {
	return a.IO.CopyInTo(ctx, from, safemem.WriterFunc(func(blocks safemem.BlockSeq) (uint64, error) {
		if blocks.IsEmpty() {
			return 0, nil
		}
		a.handles.mu.RLock()
		defer a.handles.mu.RUnlock()
		ctx.UninterruptibleSleepStart()
		defer ctx.UninterruptibleSleepFinish()
		return hostfd.Pwritev2(a.handles.write.Load(), blocks, 0, unix.RWF_APPEND)
	}), opts)
}
