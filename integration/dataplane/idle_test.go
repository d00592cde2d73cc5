package dataplane

import (
	"fmt"
	"runtime/pprof"
	"strings"
	"testing"
	"time"
)

// count returns a gauge of the node's metrics, the sum of all labels.
func (n *node) count(t *testing.T, name string) (sum float64) {
	t.Helper()
	families, err := n.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			for _, m := range f.GetMetric() {
				sum += m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// idleGoroutines is more than the number of a world's goroutines without connections.
const idleGoroutines = 200

// goroutines counts those of this world. They have inherited the label that newWorld has set.
func (w *world) goroutines() (sum int) {
	w.t.Helper()
	var profile strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
		w.t.Fatal(err)
	}
	_, records, _ := strings.Cut(profile.String(), "\n")
	for record := range strings.SplitSeq(records, "\n\n") {
		if strings.Contains(record, fmt.Sprintf(`"world":%q`, w.t.Name())) {
			var n int
			_, _ = fmt.Sscan(record, &n)
			sum += n
		}
	}
	if sum == 0 {
		w.t.Fatal("the profile has no goroutine with the label of this world")
	}
	return sum
}

// awaitIdle waits until nothing is left of earlier connections: no goroutines, buffers or proxied flows. All worlds
// share the buffers. But the others hold none while they wait, and then none of this one's are left either.
func (w *world) awaitIdle() {
	w.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		left := w.left()
		if left == "" {
			return
		}
		if time.Now().After(deadline) {
			w.t.Fatalf("left behind: %s", left)
		}
	}
}

func (w *world) left() string {
	w.t.Helper()
	for _, n := range w.nodes {
		for _, name := range []string{"meshswarm_netstack_buffers_bytes", "meshswarm_netstack_proxied_flows_count"} {
			if c := n.count(w.t, name); c > 0 {
				return fmt.Sprintf("%s: %s is %v", n.self, name, c)
			}
		}
	}
	if n := w.goroutines(); n > idleGoroutines {
		return fmt.Sprintf("%d goroutines", n)
	}
	return ""
}
