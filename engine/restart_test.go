package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// Between two runs of its restart policy, a container is restarting, and can be stopped.
func TestRestarting(t *testing.T) {
	for _, request := range []string{"stop", "kill"} {
		t.Run(request, func(t *testing.T) {
			s := serve(t)
			s.image("shop")
			s.must("POST /containers/create?name=one", `{"Image": "shop",
				"HostConfig": {"NetworkMode": "none", "RestartPolicy": {"Name": "always"}}}`)
			c, err := s.table.find("one")
			if err != nil {
				t.Fatal(err)
			}

			var followers errgroup.Group
			t.Cleanup(func() { _ = followers.Wait() })
			s.lifecycle.follow(t.Context(), &followers)
			c.Pid = 1
			c.Restarts = 100 // for the longest pause
			s.lifecycle.ended(c, shim.Exit{Code: 1, Finished: time.Now()})

			if now := s.must("GET /containers/one/json", ""); !strings.Contains(now, `"Restarting":true`) {
				t.Errorf("after its end, the container is not restarting: %s", now)
			}
			s.must("POST /containers/prune", "")
			if list := s.must("GET /containers/json", ""); !strings.Contains(list, `"Status":"Restarting (1) `) {
				t.Errorf("the running containers are %s", list)
			}

			s.must("POST /containers/one/"+request, "")
			exited := s.must("GET /containers/json", "", "status="+container.StateExited)
			if !strings.Contains(exited, c.ID) {
				t.Errorf("after the request, the exited containers are %s", exited)
			}
		})
	}
}
