package linktest

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const rtt = 50 * time.Millisecond

// connect returns a connection to a server that echoes, after some time for thought.
func connect(link *Link, thought time.Duration) net.Conn {
	near, far := net.Pipe()
	go func() {
		buffer := make([]byte, 1<<20)
		for {
			n, err := far.Read(buffer)
			if err != nil {
				return
			}
			<-time.After(thought)
			far.Write(buffer[:n])
		}
	}()
	return link.Connect(near)
}

// ask sends size bytes, and waits for their echo.
func ask(t *testing.T, conn net.Conn, size int) {
	if _, err := conn.Write(make([]byte, size)); err != nil {
		t.Errorf("send %d bytes: %v", size, err)
	}
	if _, err := io.ReadFull(conn, make([]byte, size)); err != nil {
		t.Errorf("receive %d bytes: %v", size, err)
	}
}

func TestCounts(t *testing.T) {
	for _, c := range []struct {
		name   string
		client func(*testing.T, *Link)
		want   Counts
		took   time.Duration
	}{
		{
			name: "requests in turn on one connection",
			client: func(t *testing.T, link *Link) {
				conn := connect(link, 0)
				for range 3 {
					ask(t, conn, 10)
				}
			},
			want: Counts{RoundTrips: 4, Connections: 1, Up: 30, Down: 30},
			took: 4 * rtt,
		},
		{
			name: "a new connection for each request",
			client: func(t *testing.T, link *Link) {
				for range 3 {
					ask(t, connect(link, 0), 10)
				}
			},
			want: Counts{RoundTrips: 6, Connections: 3, Up: 30, Down: 30},
			took: 6 * rtt,
		},
		{
			name: "requests together, with servers of different speed",
			client: func(t *testing.T, link *Link) {
				var requests sync.WaitGroup
				for i := range 3 {
					requests.Go(func() { ask(t, connect(link, time.Duration(i)*time.Second), 10) })
				}
				requests.Wait()
			},
			want: Counts{RoundTrips: 2, Connections: 3, Up: 30, Down: 30},
			took: 2*rtt + 2*time.Second,
		},
		{
			name: "a server that speaks first",
			client: func(t *testing.T, link *Link) {
				near, far := net.Pipe()
				go far.Write([]byte("hello"))
				if _, err := io.ReadFull(link.Connect(near), make([]byte, 5)); err != nil {
					t.Errorf("read the greeting: %v", err)
				}
			},
			want: Counts{RoundTrips: 2, Connections: 1, Down: 5},
			took: 2 * rtt,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				link := New(t, Config{RTT: rtt})
				start := time.Now()
				got := link.Measure(func() { c.client(t, link) })
				if took := time.Since(start); got != c.want || took != c.took {
					t.Errorf("measured %+v in %v, want %+v in %v", got, took, c.want, c.took)
				}
			})
		})
	}
}

func TestLateResponseIsLeftOut(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		link := New(t, Config{RTT: rtt})
		kept, abandoned := connect(link, 0), connect(link, 0)
		ask(t, kept, 1)
		go ask(t, abandoned, 100)
		synctest.Wait()

		got := link.Measure(func() {
			ask(t, kept, 1)
			ask(t, kept, 1)
		})
		if want := (Counts{RoundTrips: 2, Up: 2, Down: 2}); got != want {
			t.Errorf("two requests on an open connection: measured %+v, want %+v", got, want)
		}
	})
}

func TestConnectionsShareTheRate(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		link := New(t, Config{RTT: rtt, BitsPerSecond: 8e6})
		start := time.Now()
		var uploads sync.WaitGroup
		for range 2 {
			uploads.Go(func() { ask(t, connect(link, 0), 1e6) })
		}
		uploads.Wait()

		if took := time.Since(start); took < 2*time.Second || took > 2*time.Second+3*rtt {
			t.Errorf("the echo of 2 MB at 1 MB/s took %v, want 2 s and at most three round trips", took)
		}
	})
}

func TestRelayPassesOnTheEndOfAStream(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		all, _ := io.ReadAll(conn)
		conn.Write(all)
	}()

	link := New(t, Config{RTT: time.Millisecond})
	var echo []byte
	got := link.Measure(func() {
		conn, err := net.Dial("tcp", link.Relay(listener.Addr().String()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Write([]byte("hello"))
		conn.(*net.TCPConn).CloseWrite()
		echo, _ = io.ReadAll(conn)
	})

	if want := (Counts{RoundTrips: 2, Connections: 1, Up: 5, Down: 5}); got != want || string(echo) != "hello" {
		t.Errorf("the echo of a whole stream is %q with %+v, want hello with %+v", echo, got, want)
	}
}
