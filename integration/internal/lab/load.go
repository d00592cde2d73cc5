package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/load"
)

// Offered returns the total load through the VIP and the ports, in requests per second. The full load takes two
// processors, so its test must be listed as `alone` in scripts/test/run.sh. With -short the load is lower, to leave
// room for other labs.
func Offered() int {
	if testing.Short() {
		return shortLoad
	}
	return fullLoad()
}

const (
	shortLoad    = 200
	promisedLoad = 1000 // by the README
)

// fullLoad returns 1,000 requests a second, or fewer on slow processors. Requests beyond a machine's capacity would
// queue until the clients give up, which says nothing about the product. In all programs together, a request costs
// about as much as ten connections over loopback, and a test may send as many requests again to a site.
var fullLoad = sync.OnceValue(func() int {
	const most, batch = promisedLoad, 100
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return most
	}
	defer ln.Close()
	best := time.Hour
	for range 10 {
		began := time.Now()
		for range batch {
			client, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				return most
			}
			if server, err := ln.Accept(); err == nil {
				_ = server.Close()
			}
			_ = client.Close()
		}
		best = min(best, time.Since(began)/batch)
	}
	return min(max(int(time.Second/(20*best)), shortLoad), most)
})

// LoadService loads a service: half of the requests go through its VIP, from a task of the service "client", and half
// through its published port on all nodes. A fifth of each uses persistent connections, and some responses are slow.
func (l *Lab) LoadService(t *testing.T, service string, target, port int) (stop func() load.Report) {
	t.Helper()
	if !testing.Short() && Offered() < promisedLoad {
		warn(t, fmt.Sprintf("this machine is offered only %d of %d requests a second", Offered(), promisedLoad))
	}
	client := l.AnyTask(t, "client")
	// Both load generators use the probe binary, because it needs less processor time than a test with the race
	// detector.
	probe := filepath.Join(t.TempDir(), "probe")
	l.OnEngine(t, "cp", client+":/probe", probe)
	ports := make([]string, l.Nodes)
	for i := range ports {
		ports[i] = fmt.Sprintf("http://%s:%d", Addr(i+1), port)
	}
	for _, url := range ports {
		AnswerOf(t, url+"/name")
	}
	Eventually(t, time.Minute, "the VIP answers", func() error {
		if out := l.Probe(t, client, "tcp", fmt.Sprintf("%s:%d", service, target)); out != "open" {
			return errors.New(out)
		}
		return nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	reports := make(chan load.Report, 6)
	var wg sync.WaitGroup
	for _, from := range []struct{ command, to []string }{
		{[]string{probe}, ports}, {[]string{"docker", "--host", l.Engine, "exec", "-i", client, "/probe"},
			[]string{fmt.Sprintf("http://%s:%d", service, target)}},
	} {
		for _, kind := range []struct {
			rate, workers int
			connections   string
			path          string
		}{{Offered() * 4 / 10, 64, "new", "/name"}, {Offered() / 10, 8, "keep", "/name"},
			{5, 16, "new", "/slow?for=1s"}} {
			args := append(slices.Clone(from.command), "load", fmt.Sprint(kind.rate), fmt.Sprint(kind.workers),
				kind.connections)
			for _, url := range from.to {
				args = append(args, url+kind.path)
			}
			wg.Go(func() { reports <- Generate(ctx, t, args) })
		}
	}
	return func() (all load.Report) {
		cancel()
		wg.Wait()
		close(reports)
		for r := range reports {
			t.Log(r)
			all = all.Add(r)
		}
		return all
	}
}

// Generate runs a load generator until ctx ends.
func Generate(ctx context.Context, t *testing.T, args []string) (r load.Report) {
	cmd := exec.Command(args[0], args[1:]...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	in, write := io.Pipe()
	defer in.Close()
	cmd.Stdin = in
	defer context.AfterFunc(ctx, func() { write.Close() })()
	err := cmd.Run()
	if err == nil {
		err = json.Unmarshal(out.Bytes(), &r)
	}
	if err != nil {
		t.Errorf("%s: %v\n%s", strings.Join(args, " "), err, out.String())
	}
	return r
}
