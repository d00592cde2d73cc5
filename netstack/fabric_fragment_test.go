package netstack

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// Packets of the stack to a veth have at most its MTU, which the stack does not know: a veth does not accept larger
// ones. Fragments of the stack are fragmented again.
func TestStackPacketsFitTheLink(t *testing.T) {
	const mtu = 1300
	n := newFabricNode(t, node1)
	n.set(vipTables(on(3)))
	to := n.task("a", "a", Packet, nil, "10.0.16.3", "fd00:16::3")
	to.link.cfg.MTU = mtu // the link has sent nothing yet
	data := bytes.Repeat([]byte("0123456789"), 500)
	v4 := netstacktest.Datagram("203.0.113.9:9", "10.0.16.3:4000", data)
	v6 := netstacktest.Datagram("[2001:db8::9]:9", "[fd00:16::3]:4000", data)
	var v6cut [][]byte
	packet.Fragment(v6, DefaultMTU, func(p *packet.Packet) { v6cut = append(v6cut, bytes.Clone(p.IP)) })
	for name, pkts := range map[string][][]byte{
		"IPv4":           {v4},
		"IPv4 fragments": netstacktest.Fragments(v4, DefaultMTU),
		"IPv6":           {v6},
		"IPv6 fragments": v6cut,
	} {
		whole := v4[header.IPv4MinimumSize:]
		if pkts[0][0]>>4 == 6 {
			whole = v6[header.IPv6MinimumSize:]
		}
		for _, b := range pkts {
			p, _ := packet.Copy(b)
			n.fromStack([]packet.Packet{p})
			p.Release()
		}
		got := make([]byte, len(whole))
		for have, ended := 0, false; have < len(got) || !ended; {
			_, ip := to.recv()
			at, more, hlen := int(header.IPv4(ip).FragmentOffset()), header.IPv4(ip).More(), header.IPv4MinimumSize
			if ip[0]>>4 == 6 {
				off := binary.BigEndian.Uint16(ip[header.IPv6MinimumSize+2:])
				at, more, hlen = int(off&^7), off&1 != 0, header.IPv6MinimumSize+8
			}
			if len(ip) > mtu || at+len(ip)-hlen > len(got) || more == (at+len(ip)-hlen == len(got)) {
				t.Fatalf("%s: a fragment of %d bytes at %d, more: %t", name, len(ip), at, more)
			}
			have += copy(got[at:], ip[hlen:])
			ended = ended || !more
		}
		if !bytes.Equal(got, whole) {
			t.Errorf("%s: the datagram differs", name)
		}
	}
}

// withOptions returns a copy of a packet with a record-route option, or with a header of destination options.
func withOptions(ip []byte) []byte {
	if ip[0]>>4 == 6 {
		ip = slices.Insert(slices.Clone(ip), header.IPv6MinimumSize, ip[6], 0, 1, 4, 0, 0, 0, 0)
		ip[6] = unix.IPPROTO_DSTOPTS
		header.IPv6(ip).SetPayloadLength(uint16(len(ip) - header.IPv6MinimumSize))
		return ip
	}

	ip = slices.Insert(slices.Clone(ip), header.IPv4MinimumSize, 7, 7, 4, 0, 0, 0, 0, 0)
	header.IPv4(ip).SetHeaderLength(header.IPv4MinimumSize + 8)
	header.IPv4(ip).SetTotalLength(uint16(len(ip)))
	netstacktest.Fix(ip)
	return ip
}

// lastFragment returns the fragment with the last bytes of a message of size bytes.
func lastFragment(src, dst string, size int) []byte {
	const offset = 65000
	if addr(src).Is6() {
		ip := packet.AppendHeader(nil, addr(src), addr(dst), unix.IPPROTO_FRAGMENT, 8+size-offset)
		ip = binary.BigEndian.AppendUint16(append(ip, unix.IPPROTO_UDP, 0), offset)
		return append(ip, make([]byte, 4+size-offset)...)
	}

	ip := packet.AppendHeader(nil, addr(src), addr(dst), unix.IPPROTO_UDP, size-offset)
	header.IPv4(ip).SetFlagsFragmentOffset(0, offset)
	return append(ip, make([]byte, size-offset)...)
}

// The stack gets no options, and no fragments that add up to more than a packet. Each is counted.
func TestWhatTheStackGets(t *testing.T) {
	const passes = dropReasons
	const task, task6, gateway, gateway6 = "10.0.16.2", "fd00:16::2", "10.0.16.1", "fd00:16::1"
	firstOfPing := netstacktest.Fragments(netstacktest.Ping(task, gateway), 44)[0]
	datagram6 := netstacktest.Datagram("["+task6+"]:9", "[2001:db8::9]:9", nil)
	var hidden []byte
	packet.Fragment(withOptions(datagram6), DefaultMTU, func(p *packet.Packet) { hidden = bytes.Clone(p.IP) })

	for name, c := range map[string]struct {
		ip   []byte
		want dropReason
	}{
		"a fragment of a ping":         {firstOfPing, passes},
		"the same with an option":      {withOptions(firstOfPing), dropOptions},
		"options to the outside":       {withOptions(netstacktest.Ping(task, "203.0.113.9")), dropOptions},
		"options to another task":      {withOptions(netstacktest.Ping(task, "10.0.16.3")), passes},
		"options from another node":    {withOptions(netstacktest.Ping(node2, node1)), dropOptions},
		"an extension header":          {withOptions(datagram6), dropOptions},
		"one behind a fragment header": {hidden, dropOptions},
		"the largest packet":           {lastFragment(task, gateway, 65515), passes},
		"a byte more":                  {lastFragment(task, gateway, 65516), dropMalformed},
		"the largest with IPv6":        {lastFragment(task6, gateway6, 65535), passes},
		"a byte more with IPv6":        {lastFragment(task6, gateway6, 65536), dropMalformed},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWatchedFabric(t)
			if packet.Src(c.ip) == addr(node2) {
				_, _ = w.mesh.Write([][]byte{append(make([]byte, wireOffset), c.ip...)}, wireOffset)
			} else {
				w.send(w.tasks[0], c.ip, make([]byte, packet.VnetLen))
			}

			out := w.outputs()
			if passed := len(out) == 1; passed != (c.want == passes) {
				t.Errorf("%v came out", out)
			}
			if c.want != passes && w.metrics.drops[c.want].Load() != 1 {
				t.Errorf("it is not counted as %s", dropNames[c.want])
			}
		})
	}
}
