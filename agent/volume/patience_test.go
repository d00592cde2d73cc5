package volume

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/state"
)

// refuseNext puts a server before the swarm's store that answers its next requests with 503. Those are more than an
// impatient caller repeats.
func (w *testSwarm) refuseNext() {
	endpoint := regexp.MustCompile(`http://[0-9.:]+`)
	var store *url.URL
	w.with(func() { store, _ = url.Parse(endpoint.FindString(w.offSite)) })

	var requests atomic.Int32
	proxy := httputil.NewSingleHostReverseProxy(store)
	busy := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if requests.Add(1) <= 4 {
			rw.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(rw, r)
	}))
	w.t.Cleanup(busy.Close)

	w.with(func() { w.offSite = endpoint.ReplaceAllString(w.offSite, busy.URL) })
}

func TestFailoverOutlastsABusyStore(t *testing.T) {
	t.Parallel()
	store, _ := snapshottest.S3(t)
	w, last, _ := aheadIn(t, state.OffSite, store)
	w.update(func(s *state.VolumeSet) { s.Holder = "lost" })
	w.refuseNext()

	w.update(func(s *state.VolumeSet) {
		s.Keepers = append(s.Keepers, "keeper")
		s.Change = &state.HolderChange{
			ID: "c", Kind: state.ChangeFailover, Phase: state.PhaseRestoring,
			From: "lost", To: "keeper", Source: "keeper",
		}
	})
	saidWhy := false
	s := w.await("the failover", func(s *state.VolumeSet) bool {
		saidWhy = saidWhy || strings.Contains(fmt.Sprint(s.Faults), "503")
		return s.Change.Err != "" || s.Change.Done
	})

	if s.Change.Snapshot != last || !saidWhy {
		t.Errorf("%+v, and a reason was reported: %t; want the store's snapshot %s, and one", s.Change, saidWhy, last)
	}
	if strings.Contains(fmt.Sprint(s.Faults), "503") {
		t.Errorf("the faults are still %v", s.Faults)
	}
}
