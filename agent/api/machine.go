package api

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

func (s *Server) describeMachine(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	// Go programs raise the soft limit to the hard one.
	st := s.cfg.Node.Status()
	m := ownapi.Machine{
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
