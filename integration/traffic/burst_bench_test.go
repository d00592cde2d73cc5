package traffic

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const burstClients, burstSize = 800, 300_000

const burstMethod = `
%d clients open HTTPS connections to a site at the same moment, and each downloads %d kB from nginx on the same node.
Two busy loops for each core run beside them. Each row has %d such bursts, and the benchmark fails if a download does.
` + "`net.core.rmem_max`" + ` was %s. ` + "`TestBurst`" + ` in ` + "`netstack`" + ` has a burst with the usual 208 KiB.

` + "`make bench-sites`" + ` writes this section.

| The task's device | Path | Downloads lost | Slowest download, median of the bursts |
|---|---|---|---|
`

// BenchmarkSitesBurst counts the downloads that fail in a burst. `make bench-sites` runs it.
func BenchmarkSitesBurst(b *testing.B) {
	type row struct {
		m                 *lab.Machines
		device, path, url string
		lost              int
		slowest           []float64
	}
	var rows []*row
	dir := peerDirectory(b)
	for _, device := range []string{"tun", "veth"} {
		m := lab.NewMachines(b, 1)
		m.Nodes[0].Flags = []string{"--task-device", device}
		m.Swarm(1)
		nginxSite(m, dir, "near")
		nginxSite(m, dir, "slow", "--cap-add=NET_ADMIN")
		rows = append(rows,
			&row{m: m, device: device, path: "kernel socket", url: "https://localhost/near/file"},
			&row{m: m, device: device, path: "the node's stack", url: "https://localhost/slow/file"})
	}
	for _, r := range rows {
		awaitOnMachine(b, r.m, r.url)
	}
	for range 2 * runtime.NumCPU() {
		runUntilCleanup(b, exec.Command("sh", "-c", "while :; do :; done"))
	}
	for b.Loop() {
		for _, r := range rows {
			began := time.Now()
			r.lost += downloadAtOnce(b, r.m, r.url)
			r.slowest = append(r.slowest, time.Since(began).Seconds())
		}
	}
	limit, _ := os.ReadFile("/proc/sys/net/core/rmem_max")
	bursts := len(rows[0].slowest)
	table := fmt.Sprintf(burstMethod, burstClients, burstSize/1000, bursts, strings.TrimSpace(string(limit)))
	for _, r := range rows {
		table += fmt.Sprintf("| %s | %s | %d of %d | %.1f s (at most %.1f s) |\n", r.device, r.path, r.lost,
			bursts*burstClients, lab.Median(r.slowest), slices.Max(r.slowest))
	}
	putResults(b, "Bursts of downloads", table)
}

// machineTransport returns a transport of the first machine, for which every name is its own.
func machineTransport(m *lab.Machines) *http.Transport {
	return &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableCompression: true,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(addr)
			return lab.OpenSocket(m, 1, func() (net.Conn, error) { // Machines.Dial gives up too soon for a burst
				return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", port))
			})
		},
	}
}

func downloadAtOnce(b *testing.B, m *lab.Machines, url string) (lost int) {
	client := &http.Client{Transport: machineTransport(m), Timeout: 2 * time.Minute}
	defer client.CloseIdleConnections()
	var failed atomic.Int32
	var all sync.WaitGroup
	for range burstClients {
		all.Go(func() {
			if err := download(client, url); err != nil && failed.Add(1) == 1 {
				b.Errorf("%s: %v", url, err)
			}
		})
	}
	all.Wait()
	return int(failed.Load())
}

func download(client *http.Client, url string) error {
	resp, err := client.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, resp.Body); err != nil || n != burstSize {
		return fmt.Errorf("status %d with %d bytes: %v", resp.StatusCode, n, err)
	}
	return nil
}
