package agent

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics of a membership end with it, so that the next one can have the same.
func TestMetricsScope(t *testing.T) {
	registry := prometheus.NewRegistry()
	for range 2 {
		scope, end := newMetricsScope(registry)
		scope.MustRegister(prometheus.NewCounter(prometheus.CounterOpts{Name: "a", Help: "a"}))
		if list, err := registry.Gather(); err != nil || len(list) != 1 {
			t.Errorf("%d metrics, %v", len(list), err)
		}
		end()
	}
	if scope, _ := newMetricsScope(nil); scope != nil {
		t.Error("a registry out of nothing")
	}
}
