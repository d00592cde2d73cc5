package monitoring

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestMonitoring deploys examples/monitoring beside two services that talk. Both managers know who talks to whom,
// Prometheus has it with the names, and a killed replica raises its alert.
func TestMonitoring(t *testing.T) {
	lab.Installed(t, "/usr/bin/prometheus", "--version")
	l := lab.NewOwn(t, 2, 2, images.Tools, images.Redis)
	if out, err := l.Run("--host", l.Socket(1), "swarm", "update", "--metrics", "everywhere"); err == nil ||
		!strings.Contains(out, "write a port") {
		t.Errorf("a wrong address: %v: %s", err, out)
	}
	l.On(t, 1, "swarm", "update", "--metrics", "0.0.0.0:9465") // tasks do not reach the lab's loopback addresses
	l.On(t, 1, "deploy", "--detach", "-c", quickMonitoring(t), "monitoring")
	l.On(t, 1, "network", "create", "shop")
	l.Deploy(t, "--detach", "--name", "cache", "--network", "shop", "--constraint", "node.hostname==node2",
		"--no-healthcheck", images.Redis)
	l.Deploy(t, "--detach", "--name", "app", "--network", "shop", "--constraint", "node.hostname==node1",
		"--stop-signal", "SIGKILL", images.Tools, "sh", "-c",
		"while sleep 0.5; do redis-cli -h cache ping; redis-cli -h cache -p 1 ping; done")
	app := strings.TrimSpace(l.On(t, 1, "service", "inspect", "--format", "{{.ID}}", "app"))

	for _, query := range []string{
		`meshswarm_traffic_received_bytes_total{client="app",service="cache"} > 0`,
		`meshswarm_traffic_refusals_total{client="app",service="cache"} > 0`,
		`meshswarm_traffic_handshake_seconds_total{client="app",service="cache"} > 0`,
		`meshswarm_traffic_connections_total{client="",stack="monitoring"} > 0`,
		`meshswarm_task_memory_bytes{service="cache",node="node2",task=~"cache.1.+"} > 100000`,
		`meshswarm_task_cpu_seconds_total{service="monitoring_prometheus",stack="monitoring"} > 0`,
		`count(meshswarm_node_engine_up == 1) == 2`,
		`meshswarm_service_restarts_total{service="cache"} == 0`,
	} {
		awaitSeries(t, query)
	}
	serving := 0
	for node := 1; node <= 2; node++ {
		var stats api.Stats
		own := api.New(lab.Connect(t, l.Socket(node)))
		lab.Eventually(t, 2*time.Minute, fmt.Sprintf("node %d has the traffic and its past", node), func() (err error) {
			stats, err = own.Stats(t.Context())
			cache, cacheErr := own.ServiceStats(t.Context(), "cache")
			first, firstErr := own.NodeStats(t.Context(), "node1")
			if err := errors.Join(err, cacheErr, firstErr); err != nil {
				return err
			}
			talks := func(p api.Traffic) bool { return p.From == app && p.To == cache.Now.ID && p.RTT > 0 }
			if !slices.ContainsFunc(stats.Traffic, talks) || len(cache.Tasks) != 1 || len(first.History.CPU) == 0 ||
				slices.Max(append(cache.History.Memory, 0)) == 0 || first.Now.Ways[cache.Tasks[0].NodeID] != "direct" {
				return fmt.Errorf("%+v\n%+v\n%+v", stats, cache, first)
			}
			return nil
		})
		if stats.MetricsError == "" {
			serving++
		}
	}
	if serving != 1 {
		t.Errorf("%d managers of one machine say that they have the port", serving)
	}

	l.Docker(t, 2, "kill", strings.TrimSpace(l.Docker(t, 2, "ps", "-q", "--filter",
		"label=com.docker.swarm.service.id="+strings.TrimSpace(
			l.On(t, 1, "service", "inspect", "--format", "{{.ID}}", "cache")))))
	awaitSeries(t, `ALERTS{alertname="MeshswarmTaskRestarted",alertstate="firing",service="cache"}`)

	lab.ExpectProblem(t, health.CodeTaskFailed, "cache")
	lab.ExpectProblem(t, health.CodeRefusals, "cache")
	lab.ExpectProblem(t, health.CodeMetrics) // only one manager gets the port
}

// quickMonitoring copies the example, and returns its Compose file. The copy has short intervals, no volume, and the
// machine's own Prometheus, which saves making the image.
func quickMonitoring(t *testing.T) string {
	dir := t.TempDir()
	changes := strings.NewReplacer("15s", "1s", "meshswarm-example/prometheus:1", images.Tools,
		"data:/data", "/usr/bin/prometheus:/usr/bin/prometheus:ro", "=/data", "=/tmp/data",
		"127.0.0.1:9090:9090", "9191:9090")
	for _, name := range []string{"compose.yaml", "prometheus.yaml", "alerts.yaml"} {
		text, err := os.ReadFile(filepath.Join("examples", "monitoring", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), []byte(changes.Replace(string(text))), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "compose.yaml")
}

// awaitSeries waits until Prometheus has a result for a query.
func awaitSeries(t *testing.T, query string) {
	t.Helper()
	lab.Eventually(t, 3*time.Minute, query, func() error {
		text, err := lab.Fetch("http://"+lab.Addr(1)+":9191/api/v1/query?query="+url.QueryEscape(query), 30*time.Second)
		if err == nil && !strings.Contains(text, `"value":`) {
			err = errors.New(text)
		}
		return err
	})
}
