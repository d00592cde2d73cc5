package tasknet

import (
	"bytes"
	"net/netip"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/meshswarm/meshswarm/netstack/packet"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

func TestFragmentsOfADatagramShareAnID(t *testing.T) {
	const senders, fragments = 8, 3
	pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0))(t)
	defer unix.Close(pair[0])
	defer unix.Close(pair[1])

	n := &Network{stack: stack.New(stack.Options{
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol},
		TransportProtocols: []stack.TransportProtocolFactory{udp.NewProtocol},
	})}
	defer n.stack.Destroy()
	spec := sandbox.DeviceSpec{Name: "eth0", MTU: 1400, Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")}}
	n.stack.SetRouteTable(must(n.addDevice(1, newLink(Device{spec, pair[0]}, &n.watch), spec))(t))

	var sending sync.WaitGroup
	to := tcpip.FullAddress{Addr: netip.MustParseAddr("10.0.0.3"), Port: 9}
	for sender := range byte(senders) {
		c := must(gonet.DialUDP(n.stack, nil, &to, ipv4.ProtocolNumber))(t)
		defer c.Close()
		sending.Go(func() {
			if _, err := c.Write(bytes.Repeat([]byte{sender}, 3000)); err != nil {
				t.Error(err)
			}
		})
	}
	sending.Wait()

	sendersByID := map[uint16][]byte{}
	frame := make([]byte, 2000)
	for range senders * fragments {
		ip := header.IPv4(frame[packet.VnetLen:must(unix.Read(pair[1], frame))(t)])
		if !ip.IsChecksumValid() {
			t.Errorf("the checksum of %x is wrong", []byte(ip[:header.IPv4MinimumSize]))
		}
		sendersByID[ip.ID()] = append(sendersByID[ip.ID()], ip[len(ip)-1])
	}
	for id, got := range sendersByID {
		if !bytes.Equal(got, bytes.Repeat(got[:1], fragments)) {
			t.Errorf("the ID %d is in fragments of the senders %v", id, got)
		}
	}
}
