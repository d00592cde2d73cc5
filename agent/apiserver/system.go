package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"runtime"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state/reason"
)

// pingTimeout limits how long _ping waits for the engine: clients ping before every command.
const pingTimeout = 2 * time.Second

func (s *Server) ping(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	h := w.Header()
	h.Set("Cache-Control", "no-cache, no-store, must-revalidate")
	h.Set("Pragma", "no-cache")
	h.Set("Swarm", s.swarmHeader())
	h.Set("Content-Type", "text/plain; charset=utf-8")
	if waits := s.cfg.Node.Status().WaitsFor; waits != "" {
		h.Set(api.WaitsHeader, waits)
		_, err := w.Write([]byte("OK")) // at once: the node may be waiting for the engine
		return err
	}
	if b := s.engine.builderVersion(ctx); b != "" {
		h.Set("Builder-Version", b)
	}
	if r.Method == http.MethodHead {
		h.Set("Content-Length", "0")
		w.WriteHeader(http.StatusOK)
		return nil
	}
	_, err := w.Write([]byte("OK"))
	return err
}

func (s *Server) swarmHeader() string {
	st := s.cfg.Node.Status()
	switch {
	case st.State == "":
		return string(swarm.LocalNodeStateInactive)
	case st.State != swarm.LocalNodeStateActive:
		return string(st.State)
	case st.Manager:
		return "active/manager"
	}
	return "active/worker"
}

// builderVersion returns the engine's version, because the engine runs builds.
func (e *engine) builderVersion(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	p, err := e.ping(ctx)
	if err != nil {
		return ""
	}
	return p.builder
}

// getVersion returns the engine's response under this program's name: clients decide by Version and ApiVersion which
// features exist.
func (s *Server) getVersion(ctx context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	var engine types.Version
	if err := s.engine.query(ctx, vars["version"], http.MethodGet, "/version", nil, &engine); err != nil {
		s.log.Debug("engine's version", "err", err)
	}
	v := engine
	v.Platform.Name = "meshswarm"
	v.APIVersion, v.MinAPIVersion = MaxVersion, MinVersion
	v.GoVersion, v.Os, v.Arch = runtime.Version(), runtime.GOOS, runtime.GOARCH
	v.Version = cmp.Or(v.Version, s.cfg.Version)
	own := types.ComponentVersion{Name: "meshswarm", Version: s.cfg.Version, Details: map[string]string{
		"ApiVersion": MaxVersion, "MinAPIVersion": MinVersion, "GoVersion": v.GoVersion, "Os": v.Os, "Arch": v.Arch,
	}}
	v.Components = append([]types.ComponentVersion{own}, engine.Components...)
	return httputils.WriteJSON(w, http.StatusOK, v)
}

// getInfo returns the engine's info with the part about the swarm replaced. Without an engine, it still describes the
// swarm.
func (s *Server) getInfo(ctx context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	s.leader.awaitRejoin(ctx)
	info := jsonObject{}
	var warnings []string
	if err := s.engine.query(ctx, vars["version"], http.MethodGet, "/info", nil, &info); err != nil {
		if _, answered := errors.AsType[*engineError](err); answered {
			warnings = append(warnings, "WARNING: the container engine has no info: "+err.Error())
		} else {
			warnings = append(warnings, "WARNING: "+err.Error())
		}
		s.engineless(info)
	}
	sw, problem := control.MarkedInfo(s.backend)
	var own []string
	if raw, ok := info["Warnings"]; ok {
		_ = json.Unmarshal(raw, &own)
	}
	err := errors.Join(info.set("Warnings", append(append(own, sw.Warnings...), warnings...)), info.set("Swarm", sw))
	if err == nil && !problem.Empty() { // Docker's type has no such field, so its clients skip it
		err = info.set("Reasons", reason.TableOf(problem))
	}
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, info)
}

// engineless fills in the fields that clients print without checking.
func (s *Server) engineless(info jsonObject) {
	st := s.cfg.Node.Status()
	for k, v := range map[string]any{
		"ID":             "",
		"Name":           st.Hostname,
		"ServerVersion":  s.cfg.Version,
		"OSType":         runtime.GOOS,
		"Architecture":   runtime.GOARCH,
		"NCPU":           runtime.NumCPU(),
		"Labels":         []string{},
		"Plugins":        map[string]any{},
		"RegistryConfig": nil,
	} {
		_ = info.set(k, v) // these can always be encoded
	}
}
