package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"
)

// DNS returns the sockets on which the task's queries arrive. They are duplicates, which the caller owns.
func (h *Handover) DNS() (net.PacketConn, net.Listener, error) {
	udp, err := net.FilePacketConn(h.DNSUDP)
	if err != nil {
		return nil, nil, fmt.Errorf("take the DNS socket over: %w", err)
	}
	if pair, ok := udp.(*net.UnixConn); ok {
		tcp, err := net.FileConn(h.DNSTCP)
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("take the DNS socket over: %w", err), udp.Close())
		}
		return dnsPair{pair}, dnsPair{tcp}, nil
	}
	tcp, err := net.FileListener(h.DNSTCP)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("take the DNS listener over: %w", err), udp.Close())
	}
	return udp, tcp, nil
}

// DNSHeaderLen is the length of the client's IPv4 address and port, with which each message on a pair for DNS begins.
// The rest is a query or a reply; on the pair for TCP, with its length in front as on a connection.
const DNSHeaderLen = 6

// maxDNSMessage bounds a message to the node, without its header.
const maxDNSMessage = 4096

// dnsPatience is how long a reply waits for a task's kernel that does not read.
const dnsPatience = time.Second

// dnsPair is the node's end of a socket pair that carries DNS messages from and to a task's own kernel. As a
// net.Listener it accepts one connection for each query.
type dnsPair struct{ net.Conn }

// ReadFrom implements net.PacketConn.
func (p dnsPair) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		n, err := p.Read(b)
		if err != nil {
			return 0, nil, err
		}
		if from := (netip.AddrPort{}); n > DNSHeaderLen && from.UnmarshalBinary(b[:DNSHeaderLen]) == nil {
			return copy(b, b[DNSHeaderLen:n]), net.UDPAddrFromAddrPort(from), nil
		}
	}
}

// WriteTo implements net.PacketConn, for addresses from ReadFrom.
func (p dnsPair) WriteTo(b []byte, to net.Addr) (int, error) {
	message, _ := to.(*net.UDPAddr).AddrPort().MarshalBinary() // never fails
	_ = p.SetWriteDeadline(time.Now().Add(dnsPatience))
	if _, err := p.Write(append(message, b...)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Addr implements net.Listener.
func (p dnsPair) Addr() net.Addr { return p.LocalAddr() }

// Accept implements net.Listener.
func (p dnsPair) Accept() (net.Conn, error) {
	b := make([]byte, DNSHeaderLen+maxDNSMessage)
	n, from, err := p.ReadFrom(b)
	if err != nil {
		return nil, err
	}
	return dnsExchange{p, bytes.NewReader(b[:n]), from}, nil
}

// dnsExchange is a connection with one query. Each Write is a whole reply.
type dnsExchange struct {
	pair  dnsPair
	query *bytes.Reader
	from  net.Addr
}

func (x dnsExchange) Read(b []byte) (int, error)     { return x.query.Read(b) }
func (x dnsExchange) Write(b []byte) (int, error)    { return x.pair.WriteTo(b, x.from) }
func (x dnsExchange) LocalAddr() net.Addr            { return x.pair.LocalAddr() }
func (x dnsExchange) RemoteAddr() net.Addr           { return x.from }
func (dnsExchange) Close() error                     { return nil }
func (dnsExchange) SetDeadline(time.Time) error      { return nil }
func (dnsExchange) SetReadDeadline(time.Time) error  { return nil }
func (dnsExchange) SetWriteDeadline(time.Time) error { return nil }
