package netstack

import (
	"context"
	"fmt"
	"log/slog"
	"testing"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// Datagrams that follow each other closely are sent together and in order. None waits once the link is idle, and the
// first after a pause does not wait at all.
func TestSendQueue(t *testing.T) {
	f := newFabric(Config{MTU: DefaultMTU}, func() *tables { return nil }, noStack{})
	var sent []string
	f.mesh.Push(sending(func(batch [][]byte) {
		burst := ""
		for _, b := range batch {
			burst += string(b[wireOffset+header.IPv4MinimumSize+header.UDPMinimumSize:])
		}
		sent = append(sent, burst)
	}))
	out := &sendQueue{port: f.mesh}
	small := packet.BufferBytes()
	say := func(payloads string) {
		t.Helper()
		for _, r := range payloads {
			ip := netstacktest.Datagram("10.0.16.2:9", "10.0.16.4:9", []byte(string(r)))
			read, ok := packet.New(packet.MaxSize) // like that of a link's reader
			if !ok {
				t.Fatal("no buffer")
			}
			read.IP = read.IP[:copy(read.IP, ip)]
			p := pkt{Packet: read, queue: out}
			f.mesh.push(&p)
			p.Release()
		}
	}
	say("abc")
	if got := fmt.Sprint(sent); got != "[a]" {
		t.Errorf("while the link has more: %s", got)
	}
	out.idle()
	say("d")
	out.idle()
	if got := fmt.Sprint(sent); got != "[a bc d]" {
		t.Errorf("sent %s", got)
	}
	sent = nil
	many := ""
	for i := range sendQueueSize + 10 {
		many += string(rune('A' + i%26))
	}
	say(many)
	out.idle()
	want := fmt.Sprint([]string{many[:1], many[1 : sendQueueSize+1], many[sendQueueSize+1:]})
	if fmt.Sprint(sent) != want {
		t.Errorf("sent %s, want %s", sent, want)
	}
	if n := packet.BufferBytes() - small; n != 0 {
		t.Errorf("%d buffers are still in use", n)
	}
}

// A task's packets for another node are sent soon, even if its link always has more for others.
func TestSendQueueOfABusyLink(t *testing.T) {
	tabs := compile(twoNetworks())
	f := newFabric(Config{MTU: DefaultMTU, Logger: slog.New(slog.DiscardHandler)}, func() *tables { return tabs },
		noStack{})
	read := make(chan uint64, 2) // bytes read from the link, each time that packets are sent
	f.mesh.Push(sending(func([][]byte) { read <- f.metrics.fromLinks.Load() }))
	file, task, err := netstacktest.NewTUN()
	if err != nil {
		t.Fatal(err)
	}
	defer task.Close()
	cfg := LinkConfig{TaskID: "a2", NetworkID: "a", Addrs: addrs("10.0.16.2"), Kind: TUN, File: file}
	if _, err := f.attach(cfg); err != nil {
		t.Fatal(err)
	}
	size := uint64(0)
	for i := range 3 * sendQueueSize { // all before the first is read
		to := "192.0.2.1:9"
		if i < 2 {
			to = "10.0.16.4:9"
		}
		ip := netstacktest.Datagram("10.0.16.2:9", to, []byte("x"))
		size = uint64(len(ip))
		if err := task.Send(netstacktest.Header{}, ip); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- f.run(ctx) }()
	first := <-read / size
	second := <-read / size
	if first != 1 || second > sendQueueSize+2 {
		t.Errorf("they left when %d and %d packets had been read", first, second)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
