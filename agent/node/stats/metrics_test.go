package stats

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

const example = "../../../examples/monitoring/"

// workingMetrics returns the metrics of a swarm that has worked for a while, with an odd name for one stack.
func workingMetrics(t *testing.T) string {
	s := newTestSwarm(t)
	change(s, s.store.View().Service("db"), func(db *state.Service) {
		db.Spec.Labels = map[string]string{state.LabelStack: "a\"\\\n\xff"}
	})
	for n := range uint64(2) {
		s.work(n + 1)
		s.step()
	}
	return s.metrics()
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestMetrics(t *testing.T) {
	text := workingMetrics(t)
	for _, want := range []string{
		`meshswarm_node_engine_up{node="host-b",node_id="b"} 0`,
		`meshswarm_node_cpu_seconds_total{node="host-a",node_id="a"} 30`,
		`meshswarm_service_replicas_desired{service="shop_web",stack="shop"} 2`,
		`meshswarm_service_replicas_running{service="shop_web",stack="shop"} 1`,
		`meshswarm_service_restarts_total{service="shop_db",stack="a\"\\\n"} 0`,
		`meshswarm_task_cpu_seconds_total{service="shop_web",stack="shop",task="shop_web.1.web1",node="host-a"} 10`,
		`meshswarm_traffic_sent_bytes_total{service="shop_web",stack="shop"} 50`,
		`meshswarm_traffic_refusals_total{client="shop_web",client_stack="shop",service="shop_db",stack="a\"\\\n"} 10`,
	} {
		if !strings.Contains(text, "\n"+want+"\n") {
			t.Errorf("no line %s", want)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
}

// The rules, the dashboard and the manual name only metrics that exist, and the manual names all.
func TestNamedMetricsExist(t *testing.T) {
	name := regexp.MustCompile(`meshswarm_(swarm|node|service|task|traffic)_\w+|meshswarm_\w+[{\[)]`)
	text, manual := workingMetrics(t), "../../../docs/reference/metrics.md"
	guide := "../../../docs/guides/monitoring.md"
	for _, file := range []string{example + "alerts.yaml", example + "grafana.json", guide, manual} {
		named := name.FindAllString(readFile(t, file), -1)
		if len(named) == 0 {
			t.Errorf("%s names no metric", file)
		}
		for _, n := range named {
			if !regexp.MustCompile(`\n` + regexp.QuoteMeta(n) + `[{ ]`).MatchString(text) {
				t.Errorf("%s: there is no %s", file, n)
			}
		}
	}
	for _, m := range regexp.MustCompile(`# TYPE meshswarm_[a-z]+_(\w+)`).FindAllStringSubmatch(text, -1) {
		if !strings.Contains(readFile(t, manual), m[1]+"`") {
			t.Errorf("the manual lacks %s", m[0])
		}
	}
}

// Prometheus' own tool accepts the metrics, the example's configuration and the dashboard's queries, and finds that the
// alerts fire when they should.
func TestPromtool(t *testing.T) {
	t.Parallel()
	skiptest.Program(t, "promtool", "prometheus")
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(readFile(t, example+"grafana.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	var rules []map[string]string
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			expr := strings.ReplaceAll(q.Expr, "$__rate_interval", "1m")
			rules = append(rules, map[string]string{"record": strings.Repeat("q", len(rules)+1), "expr": expr})
		}
	}
	text, _ := json.Marshal(map[string]any{"groups": []any{map[string]any{"name": "panels", "rules": rules}}})
	queries := filepath.Join(t.TempDir(), "queries.json")
	if err := os.WriteFile(queries, text, 0o600); err != nil || len(rules) == 0 {
		t.Fatalf("%d queries: %v", len(rules), err)
	}
	for _, args := range [][]string{
		{"check", "metrics"},
		{"check", "config", example + "prometheus.yaml"},
		{"check", "rules", queries},
		{"test", "rules", "testdata/alerts_test.yaml"},
	} {
		cmd := exec.Command("promtool", args...)
		cmd.Stdin = strings.NewReader(workingMetrics(t))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}
