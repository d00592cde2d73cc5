package sentry

import (
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/errors/linuxerr"
	"gvisor.dev/gvisor/pkg/marshal"
	"gvisor.dev/gvisor/pkg/sentry/arch"
	"gvisor.dev/gvisor/pkg/sentry/kernel"
	"gvisor.dev/gvisor/pkg/sentry/socket/netlink"
)

// allowRouteEvents lets programs subscribe to changes of devices, addresses and routes. With the machine's network
// stack gVisor refuses that, and dnsmasq does not start. The subscribers get no events.
func allowRouteEvents() {
	for _, calls := range kernel.SyscallTables() {
		call := calls.Table[unix.SYS_BIND]
		bind := call.Fn
		call.Fn = func(t *kernel.Task, n uintptr, args arch.SyscallArguments) (uintptr, *kernel.SyscallControl, error) {
			result, control, err := bind(t, n, args)
			if linuxerr.Equals(linuxerr.EOPNOTSUPP, err) {
				err = bindWithoutGroups(t, args, err)
			}
			return result, control, err
		}

		calls.Table[unix.SYS_BIND] = call
		calls.Init()
	}
}

// bindWithoutGroups repeats a refused bind(2) of a routing socket without its multicast groups. For other sockets it
// returns the refusal.
func bindWithoutGroups(t *kernel.Task, args arch.SyscallArguments, refusal error) error {
	file := t.GetFile(args[0].Int())
	if file == nil {
		return refusal
	}
	defer file.DecRef(t)

	socket, ok := file.Impl().(*netlink.Socket)
	if !ok || socket.Protocol() != linux.NETLINK_ROUTE {
		return refusal
	}

	var addr linux.SockAddrNetlink
	if _, err := addr.CopyIn(t, args[1].Pointer()); err != nil {
		return err
	}
	addr.Groups = 0
	return socket.Bind(t, marshal.Marshal(&addr)).ToError()
}
