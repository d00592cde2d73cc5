package executor

import (
	"encoding/json"
	"net/http"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
)

func TestHelperCreatesNoVolume(t *testing.T) {
	original := &volume.Volume{Name: "data", CreatedAt: "1", Labels: map[string]string{"stack": "shop"}}
	byHand := &volume.Volume{Name: "data", CreatedAt: "1"}
	byTask := &volume.Volume{Name: "data", CreatedAt: "2", Labels: original.Labels}
	byEngine := &volume.Volume{Name: "data", CreatedAt: "2"}

	// The engine has before until it creates the container, and then after.
	for name, c := range map[string]struct{ before, after, want *volume.Volume }{
		"it stays":                  {original, original, original},
		"it has no labels":          {byHand, byHand, byHand},
		"a task has a new one":      {original, byTask, byTask},
		"it is gone":                {nil, byEngine, nil},
		"it is removed in between":  {original, byEngine, nil},
		"likewise, without a label": {byHand, byEngine, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var mu sync.Mutex
			has := c.before
			locked := func(h http.HandlerFunc) http.HandlerFunc {
				return func(w http.ResponseWriter, r *http.Request) {
					mu.Lock()
					defer mu.Unlock()
					h(w, r)
				}
			}
			api := podmanAPI(t, map[string]http.HandlerFunc{
				"GET volumes/": locked(func(w http.ResponseWriter, r *http.Request) {
					if has == nil {
						http.NotFound(w, r)
						return
					}
					_ = json.NewEncoder(w).Encode(has)
				}),
				"POST containers/create": locked(func(w http.ResponseWriter, _ *http.Request) {
					has = c.after
					_ = json.NewEncoder(w).Encode(container.CreateResponse{ID: "helper"})
				}),
				"DELETE containers/": func(http.ResponseWriter, *http.Request) {},
				"DELETE volumes/":    locked(func(http.ResponseWriter, *http.Request) { has = nil }),
			})

			h := assemble(Config{Client: api, Dir: t.TempDir()}).helpers
			host := &container.HostConfig{Mounts: []mount.Mount{ownMount("data")}}
			_, err := h.createOnExisting(t.Context(), &container.Config{}, host)

			mu.Lock()
			defer mu.Unlock()
			if has != c.want || (err == nil) != (c.want != nil) {
				t.Errorf("the engine has %+v, and the error is %v; want %+v", has, err, c.want)
			}
		})
	}
}

// Otherwise the leader would place a new service by a report that lacks a volume which a user has just filled.
func TestVolumeEventsAreReported(t *testing.T) {
	reports := 0
	e := assemble(Config{Dir: t.TempDir(), VolumesChanged: func() { reports++ }})

	e.events.handle(events.Message{Type: events.VolumeEventType, Action: "create", Actor: events.Actor{ID: "data"}})
	e.events.handle(events.Message{Type: events.ContainerEventType, Action: "create", Actor: events.Actor{ID: "web"}})
	if reports != 1 {
		t.Errorf("got %d reports for one new volume and one new container, want 1", reports)
	}
}
