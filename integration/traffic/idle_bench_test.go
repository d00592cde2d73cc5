package traffic

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/websocket"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	usualMachine = 1 << 30
	otherPort    = "8393"
	// idlePatience is for a connection, and for its answer while all others ask too.
	idlePatience = 2 * time.Minute
	// maxIdleClients keeps the benchmark within its own descriptors.
	maxIdleClients = 18_000
)

// An idleClient is a connection that is kept open. ask makes a round trip.
type idleClient struct {
	io.Closer
	ask func() error
}

// idleCase is one kind of client. least is how many must fit.
type idleCase struct {
	name        string
	entry, node int // where the clients connect, and where the task runs. Node 2 is a worker, which has no keys
	least       int
	open        func(c net.Conn, secure *tls.Config) (ask func() error, err error)
	port        string
}

// BenchmarkIdleClients fills nodes of 1 GiB with the idle clients of one service, each with its own address. Then
// another service must still serve, and all clients ask at once. `make bench-memory` runs it.
func BenchmarkIdleClients(b *testing.B) {
	for _, tc := range []idleCase{
		{"port local", 1, 1, 10_000, openAtPort, floodPort},
		{"port remote", 1, 2, 8000, openAtPort, floodPort},
		{"WebSocket local", 1, 1, 2500, openWebSocket, lab.HTTPSPort},
		{"WebSocket remote", 1, 2, 2500, openWebSocket, lab.HTTPSPort},
		{"WebSocket passed", 2, 1, 2500, openWebSocket, lab.HTTPSPort},
	} {
		b.Run(tc.name, tc.run)
	}
}

func (tc idleCase) run(b *testing.B) {
	l := limitedLab(b, max(tc.entry, tc.node))
	secure, agents := floodedService(b, l, tc.node), l.Agents(b)
	l.On(b, 1, "service", "create", lab.Unwatched, "--name", "other", "--stop-grace-period=0s", "--constraint",
		fmt.Sprint("node.hostname==node", tc.node), "--publish", otherPort+":8080", "--web", "other.test:8080",
		images.Site)
	otherSite := "https://other.test:" + lab.HTTPSPort
	awaitSite(b, otherSite+"/who")
	var before []int
	for _, pid := range agents {
		before = append(before, agentKiB(b, pid, "RssAnon:"))
	}
	clients := tc.fill(b, secure)
	if len(clients) < tc.least {
		b.Errorf("%d clients fit, want %d", len(clients), tc.least)
	}
	named := regexp.MustCompile(`.*of service flooded.*`)
	lab.Eventually(b, time.Minute, "status names the service", func() error {
		if status, _ := l.Run("-H", l.Socket(1), "status"); !named.MatchString(status) {
			return fmt.Errorf("it says:\n%s", status)
		}
		return nil
	})
	visitor := &flood{from: 100, entry: tc.entry, secure: secure}
	visits := visit(b, visitor, 15*time.Second, otherSite, "http://other.test:"+otherPort)
	for i, pid := range agents {
		cost := float64(agentKiB(b, pid, "RssAnon:")-before[i]) / float64(len(clients))
		b.ReportMetric(cost, fmt.Sprintf("KiB/client@node%d", i+1))
	}
	var asking errgroup.Group
	for _, c := range clients {
		asking.Go(c.ask)
	}
	if err := asking.Wait(); err != nil || !slices.Equal(agents, l.Agents(b)) {
		b.Errorf("when all clients ask: %v; the agents %v are now %v", err, agents, l.Agents(b))
	}
	for i, pid := range agents {
		b.ReportMetric(float64(agentKiB(b, pid, "VmHWM:"))/1024, fmt.Sprintf("MiB-peak@node%d", i+1))
	}
	b.ReportMetric(float64(len(clients)), "clients")
	b.ReportMetric(float64(len(visits)), "visits")
}

// fill connects clients in batches, until the service has refused four whole ones.
func (tc idleCase) fill(b *testing.B, secure *tls.Config) (clients []idleClient) {
	const batch = 100
	var mu sync.Mutex
	var next atomic.Int32
	b.Cleanup(func() {
		for _, c := range clients {
			_ = c.Close()
		}
	})
	for fruitless := 0; fruitless < 4 && len(clients) < maxIdleClients; {
		had := len(clients)
		var connecting sync.WaitGroup
		for range batch {
			connecting.Go(func() {
				if c, err := tc.connect(b.Context(), int(next.Add(1)), secure); err == nil {
					mu.Lock()
					defer mu.Unlock()
					clients = append(clients, c)
				}
			})
		}
		connecting.Wait()
		if len(clients) == had {
			fruitless++
			_ = ctxtime.Sleep(b.Context(), time.Second)
		}
	}
	return clients
}

func (tc idleCase) connect(ctx context.Context, number int, secure *tls.Config) (idleClient, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 9, byte(number/250), byte(1+number%250))}}
	c, err := d.DialContext(ctx, "tcp", net.JoinHostPort(lab.Addr(tc.entry), tc.port))
	if err != nil {
		return idleClient{}, err
	}
	_ = c.SetDeadline(time.Now().Add(idlePatience))
	roundTrip, err := tc.open(c, secure)
	if err == nil {
		err = roundTrip()
	}
	if err != nil {
		_ = c.Close()
		return idleClient{}, err
	}
	return idleClient{c, func() error {
		_ = c.SetDeadline(time.Now().Add(idlePatience))
		return roundTrip()
	}}, nil
}

func openAtPort(c net.Conn, _ *tls.Config) (func() error, error) {
	answers := bufio.NewReaderSize(c, 512)
	return func() error {
		if _, err := io.WriteString(c, "GET /who HTTP/1.1\r\nHost: flood.test\r\n\r\n"); err != nil {
			return err
		}
		resp, err := http.ReadResponse(answers, nil)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}, nil
}

func openWebSocket(c net.Conn, secure *tls.Config) (func() error, error) {
	config, err := websocket.NewConfig("wss://flood.test/socket", floodSite)
	if err != nil {
		return nil, err
	}
	secure = secure.Clone()
	secure.ServerName = "flood.test"
	socket, err := websocket.NewClient(config, tls.Client(c, secure))
	return func() error {
		if err := websocket.Message.Send(socket, "hello"); err != nil {
			return err
		}
		return websocket.Message.Receive(socket, new(string))
	}, err
}

// limitedLab starts a manager and workers, each in a control group with the memory of a usualMachine. A node reads its
// limit when it starts, so all start in the first one's group.
func limitedLab(b *testing.B, nodes int) *lab.Lab {
	own, first := newMemoryGroup(b, "1", usualMachine)
	groups := []memoryGroup{first}
	for i := 2; i <= nodes; i++ {
		_, g := newMemoryGroup(b, fmt.Sprint(i), usualMachine)
		groups = append(groups, g)
	}
	first.add(b, os.Getpid())
	defer own.add(b, os.Getpid())
	l := lab.New(b, nodes, 1)
	for i, g := range groups {
		g.add(b, l.Parents(b)[i])
		g.add(b, l.Agents(b)[i])
	}
	return l
}
