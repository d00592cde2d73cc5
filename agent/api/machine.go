package api

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"golang.org/x/sys/unix"
)

// Machine describes the node's process and machine for `meshswarm doctor`, which runs in another process.
type Machine struct {
	// DataDir is the node's data directory.
	DataDir string `json:"DataDir"`
	// OpenFiles is how many files the process may have open.
	OpenFiles uint64 `json:"OpenFiles"`
	// NoLeader is true if the node is in a swarm and has no session with a leader.
	NoLeader bool `json:"NoLeader,omitempty"`
	// ProxyError is why its HTTP proxy makes no connection to a manager then.
	ProxyError string `json:"ProxyError,omitempty"`
	// Hostname is the node's name in the swarm; Docker's info has the engine's.
	Hostname string `json:"Hostname,omitempty"`
	// StartError is why the machine lets the node's built-in engine start no container.
	StartError string `json:"StartError,omitempty"`
	// Overlaps are the subnets that the node knows, and that its machine also has routes to.
	Overlaps []Overlap `json:"Overlaps,omitempty"`
	// PortErrors has the published ports that the node cannot serve ("8080/tcp"), with the reasons.
	PortErrors map[string]string `json:"PortErrors,omitempty"`
}

func (s *Server) describeMachine(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	// Go programs raise the soft limit to the hard one.
	st := s.cfg.Node.Status()
	m := Machine{
		DataDir:    s.cfg.DataDir,
		OpenFiles:  limit.Max,
		NoLeader:   st.NoLeader,
		ProxyError: st.ProxyError,
		Hostname:   st.Hostname,
		PortErrors: st.PortErrors,
	}
	if s.cfg.Overlaps != nil {
		m.Overlaps = s.cfg.Overlaps()
	}
	if s.cfg.StartError != nil {
		m.StartError = s.cfg.StartError()
	}
	return httputils.WriteJSON(w, http.StatusOK, m)
}
