package conformance

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// noReceiver: a connected socket reports the ICMP error that its datagram has caused.
func noReceiver(tr *trial) outcome {
	client := tr.udpClients(1)[0]
	got := silence
	within(tr.patience(silence), func() bool {
		_, err := client.Write([]byte("anybody there?"))
		if err == nil {
			tr.must(client.SetReadDeadline(time.Now().Add(resendAfter)))
			_, err = client.Read(make([]byte, 1))
		}
		got = endOf(err)
		if err == nil {
			got = wrongSocket
		}
		return got != silence
	})
	return got
}

func datagramSource(tr *trial) outcome {
	client, server := tr.openFlow()
	if _, answered := deliver(server, client, "answer", *longWait); !answered {
		return lost
	}

	return tr.sourceOutcome(client.address(), server.to)
}

// usualSizes includes the sizes around the MTUs of tasks and of machines.
func usualSizes(tr *trial) outcome { return sizes(tr, 0, 1, 1392, 1393, 1472, 1473, 9000, 65000) }

func largestSize(tr *trial) outcome { return sizes(tr, 65507) }

// sizes sends datagrams in both directions.
func sizes(tr *trial, sizes ...int) outcome {
	client, server := tr.openFlow()
	for _, size := range sizes {
		data := randomText(size)
		if _, ok := deliver(client, server, data, tr.patience(lost)); !ok {
			tr.t.Logf("%d bytes do not reach the server", size)
			return lost
		}
		if _, ok := deliver(server, client, data, tr.patience(lost)); !ok {
			tr.t.Logf("%d bytes do not reach the client", size)
			return lost
		}
	}
	return arrives
}

// segmentation: one write becomes several datagrams, as QUIC sends them. It tests both directions.
func segmentation(tr *trial) outcome {
	const size = 1200
	client, server := tr.openFlow()
	data := randomText(9*size + 500)
	for _, direction := range [][2]datagramEnd{{client, server}, {server, client}} {
		sender, receiver := direction[0], direction[1]
		tr.setOption(sender, unix.SOL_UDP, unix.UDP_SEGMENT, size)
		missing := map[string]bool{}
		for segment := range slices.Chunk([]byte(data), size) {
			missing[string(segment)] = true
		}
		allArrive := func() bool {
			sender.send(data)
			for len(missing) > 0 {
				d, ok := receiver.receive(resendAfter)
				if !ok {
					return false
				}
				delete(missing, d.data)
			}
			return true
		}
		if !within(tr.patience(lost), allArrive) {
			return lost
		}
	}
	return arrives
}

// marks sends a datagram with the class for telephony (EF) that is ready for congestion marks (ECT(0)).
func marks(tr *trial, sender, receiver datagramEnd) outcome {
	const class = 46<<2 | 2
	if sender.address().Addr().Is6() {
		tr.setOption(sender, unix.IPPROTO_IPV6, unix.IPV6_TCLASS, class)
	} else {
		tr.setOption(sender, unix.IPPROTO_IP, unix.IP_TOS, class)
	}
	if receiver.address().Addr().Is6() {
		tr.setOption(receiver, unix.IPPROTO_IPV6, unix.IPV6_RECVTCLASS, 1)
	} else {
		tr.setOption(receiver, unix.IPPROTO_IP, unix.IP_RECVTOS, 1)
	}
	d, ok := deliver(sender, receiver, "marked", *longWait)
	if !ok {
		return lost
	}
	_, value, _, err := unix.ParseOneSocketControlMessage(d.control)
	tr.must(err)
	switch got := slices.Max(value); got { // a byte, or an integer in either byte order
	case class:
		return kept
	case 0:
		return cleared
	default:
		return outcome(fmt.Sprintf("the class %#x", got))
	}
}

// burst sends lines of a log as fast as it can, to a socket that has room for all.
func burst(tr *trial, sender, receiver datagramEnd) outcome {
	const lines = 3000
	tr.setOption(receiver, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 16<<20)
	missing := map[string]bool{}
	for i := range lines {
		missing[fmt.Sprintf("%-100d", i)] = true
	}
	for line := range missing {
		sender.send(line)
	}
	for len(missing) > 0 {
		d, ok := receiver.receive(tr.patience(someLost) / 3)
		if !ok {
			tr.t.Logf("%d of %d arrive", lines-len(missing), lines)
			return someLost
		}
		delete(missing, d.data)
	}
	return arrives
}

// manySockets: the server answers only once it has the questions of all sockets, as a slow server of a poller would.
func manySockets(tr *trial) outcome {
	count := 1500
	if shortForm() {
		count = 100
	}
	server, clients := tr.udpServer(), tr.udpClients(count)
	askers := make([]datagramEnd, count) // the server's ends
	for i, client := range clients {
		question, ok := deliver(client, server, fmt.Sprint("question ", i), *longWait)
		if !ok {
			return someLost
		}
		askers[i] = server
		askers[i].to = question.from
	}
	all := allServed
	for i, client := range clients {
		answer := fmt.Sprint("answer ", i)
		var d datagram
		answered := func() (ok bool) {
			askers[i].send(answer)
			d, ok = client.receive(resendAfter)
			return ok
		}
		if !within(tr.patience(someLost), answered) {
			all = someLost
			break
		}
		if d.data != answer {
			return wrongSocket
		}
	}
	if hasStrayAnswer(tr, clients) {
		return wrongSocket
	}
	return all
}

// hasStrayAnswer reports whether a socket has an unread answer to another socket's question.
func hasStrayAnswer(tr *trial, clients []datagramEnd) (found bool) {
	for i, client := range clients {
		tr.control(client, func(fd int) error {
			for {
				n, err := unix.Read(fd, tr.buffer)
				if err != nil {
					return nil // the socket does not block, and is empty
				}
				found = found || string(tr.buffer[:n]) != fmt.Sprint("answer ", i)
			}
		})
	}
	return found
}
