package sandbox

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// PairsArg, before the directory in the arguments of Main, makes the sandbox hold socket pairs in place of network
// devices, so that it needs neither a namespace nor a capability. It is for tasks that run in their own kernel, gVisor,
// which gets the other ends with TakeEnds.
const PairsArg = "--pairs"

// pairBuffer is how many bytes may be under way in each direction of a pair. The kernel grants net.core.wmem_max at
// most, which is 208 KiB on most machines.
const pairBuffer = 1 << 20

// makePairs makes a pair for DNS over UDP, one for DNS over TCP, and one for each device.
func (k *serverState) makePairs(spec Spec) error {
	if spec.Joins || spec.BesideEngine {
		return errors.New("without namespaces, a container gets its networks only when it starts")
	}
	k.Reply.Version, k.Reply.TaskSockets = protocolVersion, tasksocket.NoNamespace
	for _, d := range spec.Devices {
		k.Reply.Devices = append(k.Reply.Devices, deviceReply{DeviceSpec: d, Kind: KindPair})
	}
	for range dnsFiles + len(spec.Devices) {
		p, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		for i := 0; err == nil && i < len(p); i++ {
			err = unix.SetsockoptInt(p[i], unix.SOL_SOCKET, unix.SO_SNDBUF, pairBuffer)
		}
		if err != nil {
			return fmt.Errorf("make a socket pair: %w", err)
		}
		k.Files, k.Ends = append(k.Files, p[0]), append(k.Ends, p[1])
	}
	return nil
}

// askTask handles a request in a sandbox of socket pairs. It passes the request on to the task's kernel, together with
// the client's connection, so the sandbox never waits for an answer. While no task runs, it reports no sockets, because
// those that this process sees are the machine's. wantEnds registers the client as the task's kernel.
func (k *serverState) askTask(fd int, q request) {
	if k.task != 0 && await(k.task, unix.POLLRDHUP, 0) {
		unix.Close(k.task)
		k.task = 0
	}
	files := []int{fd}
	switch {
	case q.Want == wantEnds && k.task != 0:
		refuse(fd, "another container has this network: without namespaces, two cannot share one")
		return
	case q.Want == wantEnds:
		if kept, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 1); err == nil {
			k.task = kept
			send(fd, k.Reply, k.Ends...)
		}
		return
	case k.task == 0:
		answerForTask(q, files, noTask{})
		return
	case q.Want == wantConnect: // the task's kernel cannot create a host socket
		socketType := unix.SOCK_STREAM
		if q.UDP {
			socketType = unix.SOCK_SEQPACKET
		}
		p, err := unix.Socketpair(unix.AF_UNIX, socketType|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			refuse(fd, err.Error())
			return
		}
		defer unix.Close(p[0])
		defer unix.Close(p[1])
		files = append(files, p[:]...)
	}
	if !await(k.task, unix.POLLOUT, 0) || !send(k.task, q, files...) {
		refuse(fd, "the task's kernel does not answer")
	}
}

func refuse(fd int, why string) { send(fd, reply{Version: protocolVersion, Error: why}) }
