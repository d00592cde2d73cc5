package traffic

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const (
	linkRoundTrip = 30 * time.Millisecond
	balanceFor    = time.Minute
	giveUpAfter   = 5 * time.Second
)

const balancingMethod = `
Two nodes run in network namespaces, and the link between them has a round-trip time of 30 ms. Each site has two tasks
of a small Go server without a health check. Clients send requests to the first node at a fixed rate for a minute, and
give up after 5 s. To make a task hang, the benchmark sends it SIGSTOP at the start of that minute. Each cell is a
separate service, and all are measured at the same time. The benchmark fails if a result exceeds the limit.

` + "`make bench-sites`" + ` writes this section.

| | 4 requests per second | 50 requests per second | Limit |
|---|---|---|---|
`

// balancingCase is a row of the table.
type balancingCase struct {
	name string
	// together: both tasks are on the first node. hangs: one of that node's tasks does.
	together, hangs bool
	limit           float64 // percent
}

var balancingCases = []balancingCase{
	{name: "requests that cross the link although the local task is idle", limit: 5},
	{name: "requests lost while the local task hangs and the other is across the link", hangs: true, limit: 2},
	{name: "requests lost while one of two local tasks hangs", together: true, hangs: true, limit: 2},
}

// balancedSite is a cell of the table.
type balancedSite struct {
	balancingCase
	service       string
	rate          int
	crossed, lost atomic.Int32
}

// BenchmarkSitesBalancing measures how sites choose among a near, a distant and a hanging task. It measures once,
// whatever -benchtime says. `make bench-sites` runs it.
func BenchmarkSitesBalancing(b *testing.B) {
	m := lab.NewMachines(b, 2)
	delayLink(b, m)
	m.Swarm(1)
	m.On(1, "swarm", "update", "--acme-directory", "https://127.0.0.1:1/")
	var cells []*balancedSite
	for i, c := range balancingCases {
		for _, rate := range []int{4, 50} {
			s := &balancedSite{balancingCase: c, service: fmt.Sprintf("case%d-%d", i, rate), rate: rate}
			s.create(m)
			cells = append(cells, s)
		}
	}
	transport := &http.Transport{
		MaxIdleConnsPerHost: 100,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return m.Dial(ctx, 0, network, lab.MachineAddr(1)+":80")
		},
	}
	defer transport.CloseIdleConnections()
	for _, s := range cells {
		s.await(b, m, transport)
	}
	var wg sync.WaitGroup
	for _, s := range cells {
		if s.hangs {
			s.stopLocalTask(b, m)
		}
		wg.Go(func() { s.offer(transport) })
	}
	wg.Wait()
	for b.Loop() {
	}
	table := balancingMethod
	for i, c := range balancingCases {
		few, many := cells[2*i].judge(b), cells[2*i+1].judge(b)
		table += fmt.Sprintf("| %s | %s | %s | %.0f %% |\n", c.name, few, many, c.limit)
	}
	fmt.Println(table)
	if *lab.ResultsFile != "" {
		if err := lab.PutSection(*lab.ResultsFile, "Load balancing in sites", table); err != nil {
			b.Fatal(err)
		}
	}
}

func (s *balancedSite) create(m *lab.Machines) {
	where := "--replicas-max-per-node=1"
	if s.together {
		where = "--constraint=node.hostname==node1"
	}
	m.On(1, "service", "create", "--detach", "--name", s.service, "--replicas", "2", where, "--stop-grace-period", "0s",
		"--no-resolve-image", "--hostname", "{{.Node.Hostname}}", "--web", s.service+".test:8080,http", images.Site)
}

func (s *balancedSite) get(transport http.RoundTripper) (string, error) {
	return lab.FetchWith(transport, "http://"+s.service+".test/who", giveUpAfter)
}

// await waits until both tasks run, and the site answers.
func (s *balancedSite) await(b *testing.B, m *lab.Machines, transport http.RoundTripper) {
	lab.Eventually(b, 3*time.Minute, s.service, func() error {
		out := m.On(1, "service", "ps", "--format", "{{.CurrentState}}", s.service)
		if strings.Count(out, "Running") != 2 {
			return fmt.Errorf("its tasks are %q", out)
		}
		_, err := s.get(transport)
		return err
	})
}

func (s *balancedSite) stopLocalTask(b *testing.B, m *lab.Machines) {
	names := m.On(1, "service", "ps", "--no-trunc", "--filter", "node=node1", "--format", "{{.Name}}.{{.ID}}",
		s.service)
	name, _, _ := strings.Cut(names, "\n")
	if err := lab.Connect(b, m.Engine).ContainerKill(b.Context(), name, "STOP"); err != nil {
		b.Error(err)
	}
}

func (s *balancedSite) requests() int { return s.rate * int(balanceFor.Seconds()) }

// offer sends each request at its time, whether or not the earlier ones have been answered.
func (s *balancedSite) offer(transport http.RoundTripper) {
	var wg sync.WaitGroup
	began := time.Now()
	for i := range s.requests() {
		<-time.After(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(s.rate))))
		wg.Go(func() {
			if who, err := s.get(transport); err != nil {
				s.lost.Add(1)
			} else if strings.HasPrefix(who, "node2") {
				s.crossed.Add(1)
			}
		})
	}
	wg.Wait()
}

// judge returns the cell's text, and fails the benchmark if it is above the limit.
func (s *balancedSite) judge(b *testing.B) string {
	count := s.crossed.Load()
	if lost := s.lost.Load(); s.hangs {
		count = lost
	} else if lost > 0 {
		b.Errorf("%s: %d requests have failed although no task hangs", s.service, lost)
	}
	share := 100 * float64(count) / float64(s.requests())
	if share > s.limit {
		b.Errorf("%s, at %d a second: %.1f %%, and the limit is %.0f %%", s.name, s.rate, share, s.limit)
	}
	return fmt.Sprintf("%.1f %% (%d of %d)", share, count, s.requests())
}

// delayLink has the packets between two machines pass this process, through TUN devices: not every kernel has netem.
func delayLink(b *testing.B, m *lab.Machines) {
	var ends [2]*os.File
	var wg sync.WaitGroup
	b.Cleanup(wg.Wait)
	for i := range ends {
		end, err := lab.OpenSocket(m, i+1, func() (*os.File, error) { return openTUN("far") })
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { end.Close() })
		ends[i] = end
		space := fmt.Sprint(m.Tag, "-", i+1)
		m.IP("-n", space, "link", "set", "far", "up")
		m.IP("-n", space, "route", "add", lab.MachineAddr(2-i), "dev", "far", "src", lab.MachineAddr(i+1))
	}
	type packet struct {
		data []byte
		due  time.Time
	}
	for i, from := range ends {
		queue := make(chan packet, 4096)
		wg.Go(func() {
			defer close(queue)
			for {
				data := make([]byte, 1500)
				n, err := from.Read(data)
				if err != nil {
					return
				}
				queue <- packet{data[:n], time.Now().Add(linkRoundTrip / 2)}
			}
		})
		wg.Go(func() {
			for p := range queue {
				<-time.After(time.Until(p.due))
				ends[1-i].Write(p.data)
			}
		})
	}
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("create the device %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
