package api

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// A misspelt route in the table would never be refused.
func TestRoutesOfFeaturesExist(t *testing.T) {
	s, err := New(Config{Socket: "none", Node: &fakeNode{}, Engine: deadEngine(t)})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range feature.All() {
		for _, listed := range slices.Concat(f.Routes, f.NodeRoutes) {
			if !slices.ContainsFunc(s.routes, func(r route) bool { return r.method+" "+r.path == listed }) {
				t.Errorf("%s: the router has no %s", f, listed)
			}
		}
	}
}

// The levels and statuses are those of the releases, whose commands decide by them.
func TestRoutesWaitForTheirLevels(t *testing.T) {
	leader, _, follower, _ := pair(t)
	variable := regexp.MustCompile(`\{\w+\}`)
	for _, c := range []struct {
		method, path  string
		level, status int
	}{
		{"POST", ownapi.PathAddUser, 2, http.StatusServiceUnavailable},
		{"POST", ownapi.PathCreateWebhook, 3, http.StatusBadRequest},
		{"POST", ownapi.PathMoveIngress, 3, http.StatusConflict},
		{"POST", ownapi.PathMoveVolume, 3, http.StatusConflict},
		{"GET", ownapi.PathResolve, 3, http.StatusConflict},
		{"GET", ownapi.PathDeploys, 4, http.StatusNotImplemented},
		{"POST", ownapi.PathDeploy, 4, http.StatusNotImplemented},
		{"POST", ownapi.PathCreateOneOff, 4, http.StatusNotImplemented},
		{"POST", ownapi.PathCreateFiles, 6, http.StatusNotImplemented},
		{"POST", ownapi.PathVolumeSnapshots, 4, http.StatusConflict},
		{"DELETE", ownapi.PathVolumeSnapshots, 4, http.StatusConflict},
		{"POST", ownapi.PathRestoreVolume, 4, http.StatusConflict},
		{"POST", ownapi.PathBackups, 4, http.StatusConflict},
		{"POST", ownapi.PathSubmitDeploy, 5, http.StatusNotImplemented},
		{"GET", ownapi.PathDeployProgress, 5, http.StatusNotImplemented},
		{"POST", ownapi.PathStopStack, 5, http.StatusNotImplemented},
		{"POST", ownapi.PathStartStack, 5, http.StatusNotImplemented},
	} {
		for _, level := range []int{c.level - 1, c.level} {
			setLevel(t, leader, level)
			response, err := ownapi.New(follower).Do(t.Context(), c.method, variable.ReplaceAllString(c.path, "x"), nil)
			if err == nil {
				response.Body.Close()
			}
			refused := ownapi.StatusOf(err) == c.status && strings.Contains(err.Error(), "upgrade them first")
			if refused != (level < c.level) {
				t.Errorf("%s %s at level %d: status %d, %v", c.method, c.path, level, ownapi.StatusOf(err), err)
			}
		}
	}
}

func TestSettingsWaitForTheirLevels(t *testing.T) {
	fc, c := startManager(t)
	setLevel(t, fc, 4)
	now, err := c.SwarmInspect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	now.Spec.Labels = map[string]string{state.LabelWebProxyProtocolFrom: "192.0.2.7"}
	wantText(t, c.SwarmUpdate(t.Context(), now.Version, now.Spec, swarm.UpdateFlags{}), "needs meshswarm 0.5")
}

// The nodes here have not reported their programs, like one that has just joined. That must not lower the answer.
func TestClientsGetTheLeadersLevel(t *testing.T) {
	leader, _, follower, _ := pair(t)
	for want := 1; want <= state.Level; want++ {
		setLevel(t, leader, want)
		if got, err := ownapi.New(follower).Level(t.Context()); got != want || err != nil {
			t.Errorf("got level %d, %v; want %d", got, err, want)
		}
	}
}
