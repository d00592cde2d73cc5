package sandbox

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// privateNamespace is a network namespace beside the task's, with the far ends of veth pairs. No process stays in it.
// The sockets that are opened there keep it alive, and its pairs end with the last of them.
type privateNamespace struct {
	fd   int
	work chan func()
}

// newPrivateNamespace starts a thread in a new namespace. It needs CAP_SYS_ADMIN.
func newPrivateNamespace() (*privateNamespace, error) {
	p := &privateNamespace{work: make(chan func())}
	ready := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		err := p.enter()
		ready <- err
		if err != nil {
			return
		}
		for f := range p.work {
			f()
		}
	}()
	if err := <-ready; err != nil {
		return nil, err
	}
	return p, nil
}

func (p *privateNamespace) enter() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("create a private network namespace: %w", err)
	}
	fd, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the private network namespace: %w", err)
	}
	p.fd = fd
	return nil
}

// do runs f in the namespace, and waits for it.
func (p *privateNamespace) do(f func()) {
	done := make(chan struct{})
	p.work <- func() {
		defer close(done)
		f()
	}
	<-done
}

// close ends the thread, and leaves the namespace to its sockets.
func (p *privateNamespace) close() {
	close(p.work)
	unix.Close(p.fd)
}

// addVeth creates a veth pair between the caller's namespace and the private one. Both ends get the name, MTU, number
// of queues and hardware address in attrs. Without an address, the kernel chooses one for each.
func (p *privateNamespace) addVeth(attrs netlink.LinkAttrs) error {
	err := netlink.LinkAdd(&netlink.Veth{
		LinkAttrs:        attrs,
		PeerName:         attrs.Name,
		PeerMTU:          uint32(attrs.MTU),
		PeerHardwareAddr: attrs.HardwareAddr,
		PeerNumTxQueues:  uint32(attrs.NumTxQueues),
		PeerNumRxQueues:  uint32(attrs.NumRxQueues),
		PeerNamespace:    netlink.NsFd(p.fd),
	})
	if errors.Is(err, unix.EOPNOTSUPP) {
		return errors.New("the kernel has no veth devices: root can load them with `modprobe veth`")
	}
	if err != nil {
		return fmt.Errorf("create veth pair: %w", err)
	}
	return nil
}
