package conformance

import (
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// The cases in this file are about how a TCP connection begins.

func noListener(tr *trial) outcome {
	client, err := tr.dial()
	if err == nil {
		_, err = client.readRest(tr.patience(silence))
	}
	return endOf(err)
}

// sendAndReset: the client is gone before the server accepts it.
func sendAndReset(tr *trial) outcome {
	const message = "a message"
	listener := tr.listen()
	defer listener.Close()
	client, err := tr.dial()
	tr.must(err)
	client.send(message)
	client.abort()

	tr.must(listener.SetDeadline(time.Now().Add(tr.patience(lost))))
	c, err := listener.Accept()
	if err != nil {
		return lost
	}
	got, err := tr.adopt(c).readRest(*longWait)
	switch {
	case endOf(err) != reset:
		return endOf(err)
	case got == message:
		return arrives
	}
	return lost
}

// fullBacklog: the server accepts nobody for a while, and then has room for all.
func fullBacklog(tr *trial) outcome {
	const clients, pause = 12, 14 * time.Second
	listener := tr.listen()
	setBacklog := func(n int) { tr.control(listener, func(fd int) error { return unix.Listen(fd, n) }) }
	const backlog, queued = 1, 2 // Linux admits one more
	setBacklog(backlog)
	results := make(chan outcome, clients)
	for i := range clients {
		go func() { results <- askEcho(tr, fmt.Sprint("client ", i)) }()
		if i < queued { // or the kernel would use SYN cookies, which can end in a reset
			tr.await("a client in the backlog", func() bool { return int(tr.tcpInfo(listener).Unacked) > i })
		}
	}
	within(pause, func() bool { return len(results) > 0 }) // the first client that gives up decides the outcome
	setBacklog(4 * clients)
	stop := tr.serve(listener, func(s stream) {
		if _, err := io.Copy(s, s); err == nil {
			_ = s.Close()
		}
	})
	defer stop()
	all := allServed
	for range clients {
		switch got := <-results; {
		case got == reset && all == allServed:
			all = someReset
		case got != reset && got != works:
			all = got
		}
	}
	return all
}

// askEcho sends a text over a new connection, and expects it back.
func askEcho(tr *trial, text string) outcome {
	client, err := tr.dial()
	if err != nil {
		return endOf(err)
	}
	if _, err := io.WriteString(client, text); err != nil {
		return endOf(err)
	}
	_ = client.CloseWrite() // reading reports a reset
	got, err := client.readRest(*longWait)
	return received(text, got, err)
}

func streamSource(tr *trial) outcome {
	client, server := tr.connect(webSocket)
	return tr.sourceOutcome(client.LocalAddr().(*net.TCPAddr).AddrPort(), server.RemoteAddr().(*net.TCPAddr).AddrPort())
}
