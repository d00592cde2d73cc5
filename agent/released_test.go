package agent

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
)

// TestReleasedMetrics: a node has all metrics of a released version, with their types and labels. The node is a
// manager that is built and does not run.
func TestReleasedMetrics(t *testing.T) {
	dir := t.TempDir()
	all := &everyMetric{Registry: prometheus.NewRegistry()}
	d, err := newDaemon(t.Context(), config.Config{
		DataDir: dir, Socket: filepath.Join(dir, "s"), Registry: all,
		DockerHost: "unix://" + filepath.Join(dir, "engine"), ListenAddr: "127.0.0.42",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer d.engine.Close()
	s, err := config.NewSettings(d.cfg)
	if err != nil {
		t.Fatal(err)
	}
	created, err := manager.CreateSwarm(t.Context(), time.Now(), s.NewSwarm(), cfssl.New(nil, s.Logger))
	if err != nil {
		t.Fatal(err)
	}
	self := &member{settings: s, identity: created.Identity, creating: created, created: true}
	m, err := build(d.process, s, self, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	defer m.client.Close()
	built, err := m.newManager(all)
	if err != nil {
		t.Fatal(err)
	}
	// Raft registers its metrics when it runs.
	ended, end := context.WithCancel(t.Context())
	end()
	if err := built.Run(ended, func() {}); err != nil {
		t.Fatal(err)
	}

	families, err := all.Gather()
	if err != nil {
		t.Fatal(err)
	}
	today := map[string]string{}
	for _, f := range families {
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		today[f.GetName()] = strings.Join(append([]string{strings.ToLower(f.GetType().String())}, labels...), " ")
	}
	releasedtest.Check(t, "metrics", today, func(was, now string) bool {
		for word := range strings.FieldsSeq(was) {
			if !slices.Contains(strings.Fields(now), word) {
				return false
			}
		}
		return true
	})
}

// everyMetric is a registry that forgets no metric, and shows those with labels before they have a value.
type everyMetric struct{ *prometheus.Registry }

// Register implements prometheus.Registerer.
func (r *everyMetric) Register(c prometheus.Collector) error {
	var labelled *prometheus.MetricVec
	switch c := c.(type) {
	case *prometheus.CounterVec:
		labelled = c.MetricVec
	case *prometheus.GaugeVec:
		labelled = c.MetricVec
	case *prometheus.HistogramVec:
		labelled = c.MetricVec
	}
	for values := []string{}; labelled != nil && len(values) < 10; values = append(values, "") {
		if _, err := labelled.GetMetricWithLabelValues(values...); err == nil {
			break // it has that many labels
		}
	}
	return r.Registry.Register(c)
}

// MustRegister implements prometheus.Registerer.
func (r *everyMetric) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

// Unregister implements prometheus.Registerer.
func (r *everyMetric) Unregister(prometheus.Collector) bool { return false }
