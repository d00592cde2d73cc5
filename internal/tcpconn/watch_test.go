package tcpconn

import (
	"io"
	"net"
	"testing"
	"time"
)

func pair(t *testing.T) (client *net.TCPConn, server net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	client, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })

	server, err = ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}

func wantEnd(t *testing.T, ends <-chan End, want End) {
	t.Helper()
	select {
	case got := <-ends:
		if got != want {
			t.Fatalf("the end is %d, want %d", got, want)
		}
	case <-time.After(time.Minute):
		t.Fatalf("no end is reported, want %d", want)
	}
}

func TestWatchConsumesNothing(t *testing.T) {
	for text, want := range map[string]End{"": Closed, "request": ClosedAfterData} {
		client, server := pair(t)
		ends, stop := Watch(server)

		io.WriteString(client, text)
		client.CloseWrite()
		wantEnd(t, ends, want)

		stop()
		if got, err := io.ReadAll(server); err != nil || string(got) != text {
			t.Errorf("after the watch, the server reads %q, %v, want %q", got, err, text)
		}
	}
}

func TestWatchSeesAResetAfterTheEnd(t *testing.T) {
	client, server := pair(t)
	ends, stop := Watch(server)
	defer stop()

	io.WriteString(client, "request")
	client.CloseWrite()
	wantEnd(t, ends, ClosedAfterData)

	Abort(client)
	wantEnd(t, ends, Broken)
}

func TestWatchOfAnOpenConnection(t *testing.T) {
	client, server := pair(t)
	io.WriteString(client, "request")

	ends, stop := Watch(server)
	stop()
	if len(ends) > 0 {
		t.Errorf("the end is %d, want none", <-ends)
	}
}
