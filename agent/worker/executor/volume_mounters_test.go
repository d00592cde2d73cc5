package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// The node's periodic report lists the stopped containers only after an event.
func TestReportListsContainersAfterEvents(t *testing.T) {
	var lists atomic.Int32
	toSend := make(chan events.Message)
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/containers/json"):
			if r.FormValue("all") != "" {
				lists.Add(1)
			}
			fmt.Fprint(w, "[]")
		case strings.HasSuffix(r.URL.Path, "/events"):
			for http.NewResponseController(w).Flush() == nil {
				select {
				case m := <-toSend:
					_ = json.NewEncoder(w).Encode(m)
				case <-r.Context().Done():
					return
				}
			}
		default:
			fmt.Fprint(w, "{}")
		}
	}))
	defer engine.Close()
	api, err := client.NewClientWithOpts(client.WithHost("tcp://" + engine.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	e := assemble(Config{Client: api, NodeID: "n", SwarmID: "s", Dir: t.TempDir()})
	listsOfAReport := func() int32 {
		before := lists.Load()
		_, volumesErr := e.DataVolumes(t.Context())
		_, pathsErr := e.DataPaths(t.Context())
		if volumesErr != nil || pathsErr != nil {
			t.Fatal(volumesErr, pathsErr)
		}
		return lists.Load() - before
	}

	ctx, cancel := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	connected := make(chan struct{})
	following.Go(func() { _ = e.events.follow(ctx, func() { close(connected) }) })
	<-connected

	if first, second := listsOfAReport(), listsOfAReport(); first != 1 || second != 0 {
		t.Errorf("two reports list the containers %d and %d times, want 1 and 0", first, second)
	}

	toSend <- events.Message{Type: events.ContainerEventType, Action: events.ActionCreate}
	polltest.Until(t, "a new list", func() bool { return listsOfAReport() > 0 })

	cancel()
	following.Wait()
	if listsOfAReport() == 0 {
		t.Error("a report trusts its list although no events arrive")
	}
}

func TestMounterCacheExpires(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var cache mounterCache
		defer cache.follow()()
		wantLoad := func(when string, meanwhile func()) {
			t.Helper()
			var isLoaded bool
			_, _ = cache.get(t.Context(), func(context.Context) ([]container.Summary, error) {
				isLoaded = true
				meanwhile()
				return nil, nil
			})
			if !isLoaded {
				t.Errorf("the cache answers %s", when)
			}
		}

		wantLoad("at first", cache.forget)
		wantLoad("after an event during the last list", func() {})
		<-time.After(relistAfter)
		wantLoad("with an old list", func() {})
	})
}
