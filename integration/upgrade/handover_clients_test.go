package upgrade

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/load"
)

// client runs the probe in tasks. stop creates the file /flags/NAME, and returns their output when they have ended.
func (h *handover) client(t *testing.T, name, mode string, args ...string) (stop func() string) {
	t.Helper()
	h.Deploy(t, slices.Concat([]string{lab.Unwatched, "--name", name, "--mode", mode, "--network", "app",
		"--restart-condition", "none", "--env", "UNTIL=/flags/" + name, "--env", "TIMEOUT=30s",
		"--mount", "type=bind,target=/flags,source=" + h.flags, "--entrypoint", "/probe", images.Probe}, args)...)
	return func() string {
		t.Helper()
		if err := os.WriteFile(filepath.Join(h.flags, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		lab.Eventually(t, time.Minute, "the end of "+name, func() error {
			out := h.On(t, 1, "service", "ps", "--format", "{{.CurrentState}}", name)
			if strings.Contains(out, "Running") {
				return errors.New(out)
			}
			return nil
		})
		return h.On(t, 1, "logs", "--raw", name)
	}
}

// load offers half of the requests through the VIP, from a task on each node, and half through the published ports.
// Each node's socket gets some, too.
func (h *handover) load(t *testing.T) (stop func() load.Report) {
	t.Helper()
	inside := h.client(t, "load", "global", "load", fmt.Sprint(h.rate/2/h.Nodes+1), "256", "new", "http://web:8080/")
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	ports := []string{fmt.Sprintf("http://%s:%d/", lab.Addr(1), handoverHostWeb)}
	for i := 1; i <= h.Nodes; i++ {
		ports = append(ports, fmt.Sprintf("http://%s:%d/", lab.Addr(i), handoverWeb))
		wg.Go(func() { h.askSocket(ctx, t, i) })
	}
	// The probe needs less time than this program with the race detector.
	probe := filepath.Join(t.TempDir(), "probe")
	h.Docker(t, 1, "cp", strings.Fields(h.Docker(t, 1, "ps", "--quiet", "--filter", "name=load",
		"--filter", h.SwarmFilter(t)))[0]+":/probe", probe)
	offer := func(rate int, connections string) load.Report {
		r := lab.Generate(ctx, t, append([]string{probe, "load", fmt.Sprint(rate), "512", connections}, ports...))
		if r.Sent == 0 {
			t.Errorf("no requests over %s connections", connections)
		}
		return r
	}
	var fresh, kept load.Report
	wg.Go(func() { fresh = offer(h.rate*4/10, "new") })
	wg.Go(func() { kept = offer(h.rate/10, "keep") })
	return func() load.Report {
		cancel()
		wg.Wait()
		all, out := fresh.Add(kept), inside()
		for reports, i := json.NewDecoder(strings.NewReader(out)), 0; i < h.Nodes; i++ {
			var r load.Report
			if err := reports.Decode(&r); err != nil || r.Sent == 0 {
				t.Fatalf("the reports of the tasks: %v:\n%s", err, out)
			}
			all = all.Add(r)
		}
		return all
	}
}

const handoverSite = "web.test"

// loadSite gives the service a site, and offers it requests through all nodes: as many as fit beside those of load.
func (h *handover) loadSite(t *testing.T) (stop func() load.Report) {
	t.Helper()
	h.UseWebPorts(t)
	h.On(t, 1, "service", "update", "--web-add", handoverSite+":8080", "web")
	return h.LoadSite(t, min(h.rate, 100), handoverSite, "/")
}

func noneFailed(t *testing.T, r load.Report) {
	t.Helper()
	t.Log(r)
	if r.Failed > 0 {
		t.Errorf("%d of %d requests failed:\n%s", r.Failed, r.Sent, strings.Join(r.Errors, "\n"))
	}
}

// askSocket sends requests to a node's socket, each over a new connection, until ctx ends.
func (h *handover) askSocket(ctx context.Context, t *testing.T, i int) {
	every(ctx, t, 50*time.Millisecond, fmt.Sprint("the socket of node", i), func() error {
		c, err := client.NewClientWithOpts(client.WithHost(h.Socket(i)))
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = c.Ping(context.WithoutCancel(ctx))
		return err
	})
}

// every calls step at an interval, until ctx ends or it fails.
func every(ctx context.Context, t *testing.T, interval time.Duration, what string, step func() error) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if err := step(); err != nil {
			t.Errorf("%s: %s: %v", time.Now().Format("15:04:05.000"), what, err)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// keepConnections keeps conversations by TCP and UDP and downloads going through the published ports until stop. Each
// node has as many of each as there are replicas, so some lead to its own task and some to other nodes.
func (h *handover) keepConnections(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	keep := func(network string, node, port int, use func(net.Conn) func() error) {
		c, err := net.Dial(network, net.JoinHostPort(lab.Addr(node), fmt.Sprint(port)))
		if err != nil {
			t.Fatal(err)
		}
		step := use(c)
		wg.Go(func() {
			defer c.Close()
			what := fmt.Sprint(network, " to ", c.RemoteAddr())
			timed := func() error { return errors.Join(c.SetDeadline(time.Now().Add(time.Minute)), step()) }
			every(ctx, t, h.pause, what, timed)
		})
	}
	for i := range 3 * h.Nodes {
		keep("tcp", i/3+1, handoverEcho, converse)
		keep("tcp", i/3+1, handoverWeb, download)
		keep("udp", i/3+1, handoverEcho, converseByUDP)
	}
	keep("tcp", 1, handoverHostEcho, converse)
	keep("tcp", 1, handoverHostWeb, download)
	return func() {
		cancel()
		wg.Wait()
	}
}

func converse(c net.Conn) func() error {
	answers, n := bufio.NewReader(c), 0
	return func() error {
		n++
		if _, err := fmt.Fprintln(c, n); err != nil {
			return err
		}
		got, err := answers.ReadString('\n')
		if err == nil && got != fmt.Sprintln(n) {
			err = fmt.Errorf("got %q for %d", got, n)
		}
		return err
	}
}

// download reads an answer that does not end, slowly enough to keep all buffers on its way full.
func download(c net.Conn) func() error {
	_, err := fmt.Fprintf(c, "GET /big?n=%d HTTP/1.0\r\n\r\n", 1<<50)
	return func() error {
		if err == nil {
			_, err = io.CopyN(io.Discard, c, 32<<10)
		}
		return err
	}
}

// converseByUDP checks that the same task answers, and sees the same address. Like every client of UDP, it repeats a
// datagram that gets no answer.
func converseByUDP(c net.Conn) func() error {
	first, buf := "", make([]byte, 256)
	return func() (err error) {
		for range 60 {
			var n int
			if _, err = io.WriteString(c, "hello"); err == nil {
				_ = c.SetReadDeadline(time.Now().Add(500 * time.Millisecond))
				n, err = c.Read(buf)
			}
			switch got := string(buf[:n]); {
			case errors.Is(err, os.ErrDeadlineExceeded):
				continue
			case first == "":
				first = got
			case err == nil && got != first:
				err = fmt.Errorf("the answer was %q, and is %q", first, got)
			}
			break
		}
		return err
	}
}
