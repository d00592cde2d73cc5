package apiserver

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/state"
)

// Limits for another manager's description of itself.
const (
	managerProbeTimeout = 3 * time.Second
	maxManagerProbe     = 4 << 10
)

// probeManagers answers api.RouteManagers: which voting managers run, and how well they keep up. It needs neither a
// leader nor a store. To another manager, it describes only this one.
func (s *Server) probeManagers(ctx context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	st := s.cfg.Node.Status()
	self := api.ManagerProbe{ID: st.NodeID, Hostname: st.Hostname, Answers: true, Pace: control.PaceOf(st)}
	if isForwarded(ctx) {
		return httputils.WriteJSON(w, http.StatusOK, self)
	}
	var voters []state.Member
	member, _ := s.cfg.Member()
	if st.Raft != nil && member.Forward != nil {
		voters = slices.DeleteFunc(st.Raft.Members(), func(m state.Member) bool { return !m.Voter })
	}
	probes := make([]api.ManagerProbe, len(voters))
	var asking sync.WaitGroup
	for i, m := range voters {
		if m.ID == self.ID {
			probes[i] = self
			continue
		}
		if member.IsOldManager != nil && member.IsOldManager(m.Addr) {
			probes[i] = api.ManagerProbe{ID: m.ID, OldAt: m.Addr}
			continue
		}
		asking.Go(func() { probes[i] = probeManager(ctx, member.Forward, m) })
	}
	asking.Wait()
	return httputils.WriteJSON(w, http.StatusOK, probes)
}

func probeManager(ctx context.Context, via http.RoundTripper, m state.Member) api.ManagerProbe {
	silent := api.ManagerProbe{ID: m.ID}
	// A starved manager must not take its own delay for the absence of the others.
	ctx, cancel := lag.Process.WithTimeout(ctx, managerProbeTimeout)
	defer cancel()
	url := "https://" + m.Addr + ForwardPrefix + api.RouteManagers.Path
	req, err := http.NewRequestWithContext(ctx, api.RouteManagers.Method, url, nil)
	if err != nil || m.Addr == "" {
		return silent
	}
	resp, err := via.RoundTrip(req)
	if err != nil {
		return silent
	}
	defer resp.Body.Close()
	var probe api.ManagerProbe
	err = json.NewDecoder(io.LimitReader(resp.Body, maxManagerProbe)).Decode(&probe)
	if err != nil || probe.ID != m.ID { // another manager may have its address now
		return silent
	}
	return probe
}
