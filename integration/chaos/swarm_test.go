package chaos

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	nodes = 3
	// patience is for a machine that is busy with other tests.
	patience = 3 * time.Minute
	metrics  = "127.0.0.1:9464"
)

// shop is three machines with the built-in engine, a small disk each, and the stack in testdata.
type shop struct {
	*lab.Machines
	t        *testing.T
	managers int
	// ids has the ID of each node, from 1.
	ids     [nodes + 1]string
	version int

	mu sync.Mutex
	// orders are those that were acknowledged, and alarms the times at which status has named a problem.
	orders []order
	alarms []time.Time
}

// order is a row that a client has written through a node.
type order struct {
	number         int64
	through        int
	sent, answered time.Time
}

func newShop(t *testing.T, managers int) *shop {
	skiptest.Program(t, "nft", "nftables")
	s := &shop{Machines: lab.NewMachines(t, nodes), t: t, managers: managers}
	archive := filepath.Join(t.TempDir(), "image.tar")
	s.must(lab.Command("docker", nil, "-H", s.Engine, "save", "--output", archive, images.Postgres))
	for _, n := range s.Nodes {
		n.Builtin, n.Flags = true, []string{"--metrics-addr", metrics}
		s.OwnDisk(n.Number, 1<<30)
	}
	s.Swarm(managers)
	for _, n := range s.Nodes {
		s.On(n.Number, "image", "load", "--input", archive)
		s.ids[n.Number] = s.On(1, "node", "inspect", "--format", "{{.ID}}", fmt.Sprint("node", n.Number))
	}
	t.Cleanup(s.describeFailure)
	s.deploy()
	var clients sync.WaitGroup
	var numbers atomic.Int64
	t.Cleanup(clients.Wait)
	for i := 1; i <= nodes; i++ {
		clients.Go(func() { s.order(i, &numbers) })
	}
	clients.Go(s.watchStatus)
	return s
}

func (s *shop) must(out string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
}

func (s *shop) try(args ...string) (string, error) {
	return lab.Command(s.Binary, []string{fmt.Sprint("VERSION=", s.version)},
		append([]string{"-H", s.Nodes[0].Host}, args...)...)
}

// deploy begins to roll out a new version of the service web. Unless that is the first, it does not wait for the end.
func (s *shop) deploy() {
	s.t.Helper()
	args := []string{"deploy", "-c", "integration/chaos/testdata/compose.yaml", "shop"}
	s.version++
	if s.version > 1 {
		args = append(args, "--wait-timeout", "100ms")
	}
	if out, err := s.try(args...); !strings.Contains(out, "goes on in the background") {
		s.must(out, err)
	}
}

// order sends orders to the site through a node, from a machine beside the nodes, until the test ends.
func (s *shop) order(through int, numbers *atomic.Int64) {
	transport := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return s.Dial(ctx, 0, network, lab.MachineAddr(through)+":80")
	}}
	defer transport.CloseIdleConnections()
	for ctxtime.Sleep(s.t.Context(), 700*time.Millisecond) == nil {
		o := order{number: numbers.Add(1), through: through, sent: time.Now()}
		body, _ := lab.FetchWith(transport, fmt.Sprint("http://shop.test/cgi-bin/order?", o.number), 4*time.Second)
		o.answered = time.Now()
		if strings.HasPrefix(body, "INSERT") {
			s.mu.Lock()
			s.orders = append(s.orders, o)
			s.mu.Unlock()
		}
	}
}

// look returns what status reads at a manager.
func (s *shop) look(i int) (health.Swarm, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	return health.Read(ctx, s.Nodes[i-1].API, api.New(s.Nodes[i-1].API), nil)
}

// watchStatus asks the managers in turn. That none answers is an alarm, too: status then fails, and says why.
func (s *shop) watchStatus() {
	for i := 0; ctxtime.Sleep(s.t.Context(), 2*time.Second) == nil; i++ {
		var all health.Swarm
		var err error
		for try := range s.managers {
			if all, err = s.look(1 + (i+try)%s.managers); err == nil {
				break
			}
		}
		if err != nil || slices.ContainsFunc(all.Problems(time.Now()), present) {
			s.mu.Lock()
			s.alarms = append(s.alarms, time.Now())
			s.mu.Unlock()
		}
	}
}

// present reports whether a problem is about now. The others name earlier faults for some minutes, as they should.
func present(p health.Problem) bool {
	if strings.Contains(p.Text, "with status 502 or 504 in the last hour") {
		return false
	}
	return p.Severity != health.Info && !strings.Contains(p.Text, "in the last 10 minutes") &&
		!strings.HasPrefix(p.Text, "accepts no new tasks: went down") && !strings.Contains(p.Text, "since a failover")
}

func (s *shop) describeFailure() {
	if !s.t.Failed() {
		return
	}
	for _, args := range [][]string{
		{"status"}, {"volume", "ls"}, {"stack", "ps", "--no-trunc", "shop"},
		{"service", "logs", "--tail", "15", "shop_db"},
	} {
		out, _ := s.try(args...)
		s.t.Logf("%s:\n%s", args, out)
	}
}
