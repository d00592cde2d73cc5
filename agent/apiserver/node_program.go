package apiserver

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
)

// Upgrader replaces the program of this node. Its errors have the classes of errdefs.
type Upgrader interface {
	Program(ctx context.Context, inspect bool) (api.Program, error)
	ReceiveProgram(sum string, r io.Reader) error
	RemovePrograms() error
	// Upgrade returns when the upgrade has begun. Program reports its outcome.
	Upgrade(ctx context.Context, u api.Upgrade) error
}

var errNoUpgrader = apierr.NotSupported("this node was not started by `meshswarm up`, and cannot replace its program")

func (s *Server) serveProgram(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	switch {
	case s.cfg.Upgrader == nil:
		return errNoUpgrader
	case r.Method == http.MethodPut:
		return s.cfg.Upgrader.ReceiveProgram(query.Get("sha256"), r.Body)
	case r.Method == http.MethodDelete:
		return s.cfg.Upgrader.RemovePrograms()
	case httputils.BoolValue(r, "content"):
		http.ServeFile(w, r, "/proc/self/exe")
		return nil
	}
	p, err := s.cfg.Upgrader.Program(ctx, httputils.BoolValue(r, "inspect"))
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, p)
}

func (s *Server) serveUpgrade(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	if s.cfg.Upgrader == nil {
		return errNoUpgrader
	}
	query := r.URL.Query()
	u := api.Upgrade{SHA256: query.Get("sha256"), Timeout: api.DefaultUpgradeTimeout,
		DrainTimeout: api.DefaultDrainTimeout}
	for name, to := range map[string]*time.Duration{"timeout": &u.Timeout, "drain-timeout": &u.DrainTimeout} {
		var err error
		if query.Has(name) {
			*to, err = time.ParseDuration(query.Get(name))
		}
		if err != nil {
			return apierr.Invalid("%s: %w", name, err)
		}
	}
	if err := u.Check(); err != nil {
		return apierr.Invalid("%w", err)
	}
	if err := s.cfg.Upgrader.Upgrade(ctx, u); err != nil {
		return err
	}
	w.WriteHeader(http.StatusAccepted)
	return nil
}
