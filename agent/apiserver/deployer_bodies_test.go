package apiserver

import (
	"net/http"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestLargeBodiesOfDeployersTakeTurns(t *testing.T) {
	p, ofUser := &usersServer{largeBody: make(chan struct{}, 1)}, make(chan struct{}, 4)
	for name, c := range map[string]struct {
		length, limit int64
		waits         bool
	}{
		"an ordinary deploy":         {maxBody, api.MaxDeployRequest, false},
		"a large deploy":             {maxBody + 1, api.MaxDeployRequest, true},
		"a deploy of unknown length": {-1, api.MaxDeployRequest, true},
		"another request":            {-1, maxBody, false},
	} {
		got := p.semaphoresFor(&http.Request{ContentLength: c.length}, c.limit, ofUser)
		if slices.Contains(got, p.largeBody) != c.waits || got[0] != ofUser {
			t.Errorf("%s needs %d semaphores; want it to wait for other large bodies: %v", name, len(got), c.waits)
		}
	}
}
