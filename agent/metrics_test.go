package agent

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics of a membership end with it, so that the next one can have the same.
func TestMetricsScope(t *testing.T) {
	registry := prometheus.NewRegistry()
	for range 2 {
		l := newMetricsScope(registry)
		l.registerer().MustRegister(prometheus.NewCounter(prometheus.CounterOpts{Name: "a", Help: "a"}))
		if list, err := registry.Gather(); err != nil || len(list) != 1 {
			t.Errorf("%d metrics, %v", len(list), err)
		}
		l.end()
	}
	if newMetricsScope(nil).registerer() != nil {
		t.Error("a registry out of nothing")
	}
}
