package conformance

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// resendAfter is how long a datagram may take before it is sent again. Any network may lose one, so only the cases
// about bursts count single losses.
const resendAfter = 500 * time.Millisecond

// A datagramEnd is one end of a UDP flow.
type datagramEnd struct {
	*net.UDPConn
	tr *trial
	// to is the client's address as the server sees it. It is invalid at the client, whose socket is connected.
	to netip.AddrPort
}

// A datagram is one that has arrived.
type datagram struct {
	data    string
	from    netip.AddrPort
	control []byte
}

// datagramCase is a case that can run in both directions.
type datagramCase func(tr *trial, sender, receiver datagramEnd) outcome

func udpFromTask(run datagramCase) func(*trial) outcome {
	return func(tr *trial) outcome {
		task, peer := tr.udpTaskAndPeer()
		return run(tr, task, peer)
	}
}

func udpFromPeer(run datagramCase) func(*trial) outcome {
	return func(tr *trial) outcome {
		task, peer := tr.udpTaskAndPeer()
		return run(tr, peer, task)
	}
}

func (tr *trial) udpTaskAndPeer() (task, peer datagramEnd) {
	client, server := tr.openFlow()
	if tr.path.outbound {
		return client, server
	}
	return server, client
}

// openFlow returns both ends of a flow whose first datagram has arrived.
func (tr *trial) openFlow() (client, server datagramEnd) {
	tr.t.Helper()
	server, client = tr.udpServer(), tr.udpClients(1)[0]
	hello, ok := deliver(client, server, "hello", *longWait)
	if !ok {
		tr.t.Fatal("no datagram arrives")
	}
	server.to = hello.from
	return client, server
}

func (tr *trial) udpServer() datagramEnd {
	tr.t.Helper()
	server := datagramEnd{tr: tr}
	tr.must(tr.server.do(func() (err error) {
		server.UDPConn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: tr.port})
		return err
	}))
	tr.t.Cleanup(func() { _ = server.Close() })
	return server
}

func (tr *trial) udpClients(n int) (clients []datagramEnd) {
	tr.t.Helper()
	tr.t.Cleanup(func() {
		for _, c := range clients {
			_ = c.Close()
		}
	})
	tr.must(tr.client.do(func() error {
		for range n {
			c, err := net.Dial("udp", tr.destination())
			if err != nil {
				return err
			}
			clients = append(clients, datagramEnd{UDPConn: c.(*net.UDPConn), tr: tr})
		}
		return nil
	}))
	return clients
}

func (e datagramEnd) address() netip.AddrPort { return e.LocalAddr().(*net.UDPAddr).AddrPort() }

func (e datagramEnd) send(data string) {
	e.tr.t.Helper()
	var err error
	if e.to.IsValid() {
		_, err = e.WriteToUDPAddrPort([]byte(data), e.to)
	} else {
		_, err = e.Write([]byte(data))
	}
	if !isAboutEarlierDatagram(err) {
		e.tr.must(err)
	}
}

// isAboutEarlierDatagram reports whether an error comes from ICMP: a router wanted smaller packets, or a published port
// was not open yet. The next attempt can succeed.
func isAboutEarlierDatagram(err error) bool {
	return errors.Is(err, unix.EMSGSIZE) || errors.Is(err, unix.ECONNREFUSED)
}

// receive returns the next datagram, unless none comes within the limit.
func (e datagramEnd) receive(limit time.Duration) (d datagram, ok bool) {
	e.tr.t.Helper()
	if e.tr.buffer == nil {
		e.tr.buffer = make([]byte, 1<<16)
	}
	control := make([]byte, 64)
	e.tr.must(e.SetReadDeadline(time.Now().Add(limit)))
	n, controlSize, _, from, err := e.ReadMsgUDPAddrPort(e.tr.buffer, control)
	if errors.Is(err, os.ErrDeadlineExceeded) || isAboutEarlierDatagram(err) {
		return datagram{}, false
	}
	e.tr.must(err)
	return datagram{data: string(e.tr.buffer[:n]), from: from, control: control[:controlSize]}, true
}

// deliver sends data until it arrives, or the time is over. It skips the copies of earlier datagrams.
func deliver(sender, receiver datagramEnd, data string, limit time.Duration) (d datagram, ok bool) {
	sender.tr.t.Helper()
	ok = within(limit, func() bool {
		sender.send(data)
		for {
			var arrived bool
			d, arrived = receiver.receive(resendAfter)
			if !arrived || d.data == data {
				return arrived
			}
		}
	})
	return d, ok
}
