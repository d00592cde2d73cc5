package netstacktest

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// experimental is the protocol of the probes between nodes, which gVisor also reads as an extension header.
const experimental = 253

// A Message is a transport header with its data. It may be too large for an IP packet.
type Message struct {
	src, dst netip.Addr
	proto    uint8
	body     []byte
}

// Message returns a message of any protocol, which may begin with one of the payloads.
func (t *Tape) Message(src, dst netip.Addr, payloads [][]byte) Message {
	m := Message{src: src, dst: dst}
	from, to := Choose[uint16](t, 4000, 4001, 53, 0), Choose[uint16](t, 53, 53, 2378, 2378, 80, 4000, 0)

	switch t.Below(7) {
	case 0, 1:
		m.proto, m.body = unix.IPPROTO_UDP, t.withData(make([]byte, header.UDPMinimumSize), payloads)
		header.UDP(m.body).Encode(&header.UDPFields{SrcPort: from, DstPort: to, Length: uint16(len(m.body))})
	case 2, 3:
		m.proto, m.body = icmpOf(src), t.withData(t.icmpHeader(src), payloads)
	case 4, 5:
		fields := header.TCPFields{SrcPort: from, DstPort: to}
		fields.Flags, fields.WindowSize = t.flags(header.TCPFlagSyn), t.window()
		m.proto, m.body = unix.IPPROTO_TCP, t.withData(tcpHeader(fields, t.tcpOptions(0)), payloads)
	default:
		m.proto = Choose[uint8](t, unix.IPPROTO_IGMP, unix.IPPROTO_AH, unix.IPPROTO_NONE, experimental, t.Bytes(1)[0])
		m.body = t.withData(t.Bytes(t.Below(16)), payloads)
	}
	return m
}

// Answer returns a TCP segment that follows a received packet, whose TCP header and data are segment.
func (t *Tape) Answer(ip []byte, segment header.TCP, payloads [][]byte) Message {
	m, fields := answerTo(ip, segment)

	off := func() uint32 {
		return uint32(Choose[int64](t, 0, 0, 0, 0, 0, 0, 0, 0, -1, 1, -1000, 1000, 1<<14, 1<<31))
	}
	fields.SeqNum += off()
	fields.AckNum += off()
	fields.Flags, fields.WindowSize = t.flags(fields.Flags), t.window()

	m.body = t.withData(tcpHeader(fields, t.tcpOptions(fields.AckNum)), payloads)
	return m
}

// ErrorAbout returns an ICMP error that quotes all or a part of a received packet, perhaps with other IP options.
func (t *Tape) ErrorAbout(ip []byte) Message {
	src, dst := addrsOf(ip)
	var typ byte
	if src.Is6() {
		typ = byte(Choose(t, header.ICMPv6DstUnreachable, header.ICMPv6PacketTooBig, header.ICMPv6ParamProblem))
	} else {
		typ = byte(Choose(t, header.ICMPv4DstUnreachable, header.ICMPv4TimeExceeded, header.ICMPv4ParamProblem))
	}
	head := []byte{typ, Choose[byte](t, 4, 3, 0, 1, 2, 13), 0, 0}
	head = binary.BigEndian.AppendUint32(head, Choose[uint32](t, 1300, 0, 1, 41, 68, 576, 1280, 1<<16-1, 1<<32-1))

	quote := ip[:min(len(ip), 500)]
	if t.OneIn(4) {
		fixed := header.IPv4MinimumSize
		proto := ip[9]
		if src.Is6() {
			fixed, proto = header.IPv6MinimumSize, ip[6]
		}
		quote = t.packet(Message{src, dst, proto, quote[fixed:]}, true, fragment{more: t.OneIn(2)})
	}
	if t.OneIn(3) {
		quote = quote[:min(len(quote), t.Below(80))]
	}
	return Message{src: dst, dst: src, proto: icmpOf(src), body: append(head, quote...)}
}

// SYN returns the first segment of a connection with a scaled window and SACK.
func SYN(from, to netip.AddrPort) []byte {
	fields := header.TCPFields{SrcPort: from.Port(), DstPort: to.Port(), Flags: header.TCPFlagSyn, WindowSize: 0xffff}
	options := []byte{header.TCPOptionMSS, 4, 5, 0, header.TCPOptionWS, 3, 2, header.TCPOptionSACKPermitted, 2}
	return finished(from.Addr(), to.Addr(), unix.IPPROTO_TCP, tcpHeader(fields, options))
}

// Acknowledgement returns the packet that acknowledges a received one, whose TCP header and data are segment.
func Acknowledgement(ip []byte, segment header.TCP) []byte {
	m, fields := answerTo(ip, segment)
	return finished(m.src, m.dst, m.proto, tcpHeader(fields, nil))
}

// answerTo returns the correct answer to a segment, without a body.
func answerTo(ip []byte, segment header.TCP) (Message, header.TCPFields) {
	fields := header.TCPFields{
		SrcPort: segment.DestinationPort(), DstPort: segment.SourcePort(),
		SeqNum: segment.AckNumber(), AckNum: segment.SequenceNumber() + uint32(len(segment.Payload())),
		Flags: header.TCPFlagAck, WindowSize: 0xffff,
	}
	if segment.Flags().Intersects(header.TCPFlagSyn | header.TCPFlagFin) {
		fields.AckNum++
	}
	if segment.Flags() == header.TCPFlagSyn {
		fields.Flags |= header.TCPFlagSyn
	}

	src, dst := addrsOf(ip)
	return Message{src: dst, dst: src, proto: unix.IPPROTO_TCP}, fields
}

func addrsOf(ip []byte) (src, dst netip.Addr) {
	if header.IPVersion(ip) == header.IPv6Version {
		return header.IPv6(ip).SourceAddress(), header.IPv6(ip).DestinationAddress()
	}
	return header.IPv4(ip).SourceAddress(), header.IPv4(ip).DestinationAddress()
}

func icmpOf(a netip.Addr) uint8 {
	if a.Is6() {
		return unix.IPPROTO_ICMPV6
	}
	return unix.IPPROTO_ICMP
}

// icmpHeader usually returns an echo request's header, and sometimes another type, such as neighbor discovery.
func (t *Tape) icmpHeader(src netip.Addr) []byte {
	typ := Choose[byte](t, 8, 8, 8, 8, 0, 3, 5, 13, t.Bytes(1)[0])
	if src.Is6() {
		typ = Choose[byte](t, 128, 128, 128, 128, 129, 1, 2, 130, 133, 134, 135, 136, 137, t.Bytes(1)[0])
	}
	return append([]byte{typ, 0, 0, 0}, t.Bytes(4)...)
}

// withData appends data to a transport header: none, a little, or so much that the whole is near a limit.
func (t *Tape) withData(head []byte, payloads [][]byte) []byte {
	b := slices.Concat(head, Choose(t, nil, nil, Choose(t, payloads...), Choose(t, payloads...)))
	if t.OneIn(4) {
		b = append(b, t.Bytes(t.Below(24))...)
	}
	if t.OneIn(3) {
		size := Choose(t, 1400, 1401, 2999, 20000, 65475, 65495, 65515, 65516, 65535, 65544)
		b = append(b, make([]byte, size-len(b))...)
	}
	return b
}

func (t *Tape) flags(usual header.TCPFlags) header.TCPFlags {
	return Choose(t, usual, usual, usual, usual, usual|header.TCPFlagPsh, usual|header.TCPFlagFin,
		usual|header.TCPFlagUrg, header.TCPFlagRst, header.TCPFlags(t.Bytes(1)[0]))
}

func (t *Tape) window() uint16 { return Choose[uint16](t, 0xffff, 0xffff, 0xffff, 1000, 1, 0) }

// tcpOptions returns up to three options, with SACK blocks around ack.
func (t *Tape) tcpOptions(ack uint32) (b []byte) {
	for range t.Below(4) {
		switch t.Below(6) {
		case 0:
			b = append(b, header.TCPOptionSACKPermitted, 2)
		case 1:
			mss := Choose[uint16](t, 1380, 0, 1, 12, 48, 0xffff)
			b = binary.BigEndian.AppendUint16(append(b, header.TCPOptionMSS, 4), mss)
		case 2:
			b = append(b, header.TCPOptionWS, 3, Choose[byte](t, 7, 0, 14, 255))
		case 3:
			b = append(append(b, header.TCPOptionTS, 10), t.Bytes(8)...)
		case 4:
			start := ack + uint32(Choose(t, 1280, 0, 1, -1280, -5000, 5000))
			b = binary.BigEndian.AppendUint32(append(b, header.TCPOptionSACK, 10), start)
			b = binary.BigEndian.AppendUint32(b, start+uint32(Choose(t, 1280, 0, 1, 9000, -1)))
		default:
			b = append(b, t.Bytes(4)...)
		}
	}
	return b
}

func tcpHeader(fields header.TCPFields, options []byte) []byte {
	h := padded(append(make([]byte, header.TCPMinimumSize), options...), 4)
	fields.DataOffset = uint8(len(h))
	header.TCP(h).Encode(&fields)
	return h
}

// padded appends zeros up to a multiple of unit.
func padded(b []byte, unit int) []byte { return append(b, make([]byte, (unit-len(b)%unit)%unit)...) }

// checksumAt returns the offset of the checksum in the body, or 0 if it has none.
func (m Message) checksumAt() int {
	at := map[uint8]int{
		unix.IPPROTO_TCP: header.TCPChecksumOffset, unix.IPPROTO_UDP: 6, unix.IPPROTO_ICMP: 2, unix.IPPROTO_ICMPV6: 2,
	}[m.proto]
	if at+2 > len(m.body) {
		return 0
	}
	return at
}

func (m Message) setChecksum() {
	at := m.checksumAt()
	if at == 0 {
		return
	}

	var pseudo uint16
	if m.proto != unix.IPPROTO_ICMP {
		pseudo = header.PseudoHeaderChecksum(tcpip.TransportProtocolNumber(m.proto), m.src, m.dst, uint16(len(m.body)))
	}
	binary.BigEndian.PutUint16(m.body[at:], 0)
	binary.BigEndian.PutUint16(m.body[at:], ^checksum.Checksum(m.body, pseudo))
}
