package packet

import (
	"encoding/binary"
	"math/rand/v2"

	"golang.org/x/sys/unix"
)

// Bits of the seventh byte of an IPv4 header.
const (
	ipv4DF = 0x40
	ipv4MF = 0x20
)

// DontFragment reports whether the sender of an IPv4 packet has forbidden to fragment it.
func DontFragment(ip []byte) bool { return ip[6]&ipv4DF != 0 }

// Fragment cuts an ordinary packet into fragments of at most mtu bytes, and calls send with each. send may take the
// fragment. Fragment returns false if there are no buffers, and the rest of the packet is lost.
//
// An IPv6 packet must be of this node's own stack, which uses no extension headers other than that of a fragment.
func Fragment(ip []byte, mtu int, send func(*Packet)) bool {
	if ip[0]>>4 == 6 {
		return fragment6(ip, mtu, send)
	}
	return fragment4(ip, mtu, send)
}

// fragment6 fragments an IPv6 packet (RFC 8200 section 4.5).
func fragment6(ip []byte, mtu int, send func(*Packet)) bool {
	head := [fragLen]byte{ip[6]}
	binary.BigEndian.PutUint32(head[4:], rand.Uint32())
	data := ip[ipv6Len:]
	if ip[6] == unix.IPPROTO_FRAGMENT && len(data) >= fragLen {
		head, data = [fragLen]byte(data), data[fragLen:]
	}
	at := binary.BigEndian.Uint16(head[2:])
	last, at := at&1 == 0, at&^7
	for size := (mtu - ipv6Len - fragLen) &^ 7; len(data) > 0; {
		n := min(size, len(data))
		p, ok := New(ipv6Len + fragLen + n)
		if !ok {
			return false
		}
		copy(p.IP, ip[:ipv6Len])
		copy(p.IP[ipv6Len+fragLen:], data[:n])
		data = data[n:]
		where := at
		if len(data) > 0 || !last {
			where |= 1
		}
		binary.BigEndian.PutUint16(head[2:], where)
		copy(p.IP[ipv6Len:], head[:])
		p.IP[6] = unix.IPPROTO_FRAGMENT
		binary.BigEndian.PutUint16(p.IP[4:], uint16(fragLen+n))
		send(&p)
		p.Release()
		at += uint16(n)
	}
	return true
}

// fragment4 fragments an IPv4 packet (RFC 791 section 3.2).
func fragment4(ip []byte, mtu int, send func(*Packet)) bool {
	hlen := int(ip[0]&0x0f) * 4
	if DontFragment(ip) { // of this node's own stack, which then sets no ID
		binary.BigEndian.PutUint16(ip[4:], uint16(rand.Uint32()))
	}
	at := binary.BigEndian.Uint16(ip[6:]) & 0x1fff
	size := (mtu - hlen) &^ 7
	for data := ip[hlen:]; len(data) > 0; {
		n := min(size, len(data))
		p, ok := New(hlen + n)
		if !ok {
			return false
		}
		copy(p.IP, ip[:hlen])
		copy(p.IP[hlen:], data[:n])
		data = data[n:]
		where := at
		if len(data) > 0 || ip[6]&ipv4MF != 0 {
			where |= ipv4MF << 8
		}
		binary.BigEndian.PutUint16(p.IP[2:], uint16(len(p.IP)))
		binary.BigEndian.PutUint16(p.IP[6:], where)
		if at > 0 {
			keepCopied(p.IP[ipv4Len:hlen])
		}
		setIPv4Sum(p.IP)
		send(&p)
		p.Release()
		at += uint16(n / 8)
	}
	return true
}

// keepCopied overwrites the IPv4 options that belong only in the first fragment with no-operation options.
func keepCopied(options []byte) {
	const end, nop, copied = 0, 1, 0x80
	for len(options) > 0 && options[0] != end {
		n := 1
		if options[0] != nop {
			if len(options) < 2 || options[1] < 2 || int(options[1]) > len(options) {
				return
			}
			n = int(options[1])
		}
		if options[0]&copied == 0 {
			for i := range n {
				options[i] = nop
			}
		}
		options = options[n:]
	}
}
