package apiserver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/docker/docker/api/server/httputils"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
)

func (s *Server) describeMachine(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	// Go programs raise the soft limit to the hard one.
	st := s.cfg.Node.Status()
	m := api.Machine{
		DataDir:    s.cfg.DataDir,
		OpenFiles:  limit.Max,
		NoLeader:   st.NoLeader,
		ProxyError: st.ProxyError,
		Waiting:    st.Waiting,
		Hostname:   st.Hostname,
		Drained:    st.Drained,
		PortErrors: st.PortErrors,
	}
	groups, _ := os.Getgroups()
	m.Groups = append(groups, os.Getgid())
	if member, _ := s.cfg.Member(); member.Overlaps != nil {
		m.Overlaps = member.Overlaps()
	}
	if member, _ := s.cfg.Member(); member.LongestGrace != nil {
		m.LongestGrace = member.LongestGrace()
	}
	if s.cfg.StartError != nil {
		m.StartError = s.cfg.StartError()
	}
	return httputils.WriteJSON(w, http.StatusOK, m)
}

func (s *Server) engineAddr(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	return httputils.WriteJSON(w, http.StatusOK, api.EngineAddr{Addr: s.cfg.Engine.DaemonHost()})
}

// down stops the node and its tasks; Docker's API has no such request.
func (s *Server) down(ctx context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	switch err := s.cfg.Node.Down(context.WithoutCancel(ctx)); {
	case errors.Is(err, control.ErrStillRunning), errors.Is(err, control.ErrUnsent):
		return httputils.WriteJSON(w, http.StatusOK, api.DownResponse{Warning: err.Error()})
	case err != nil:
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// probePeers answers GET /meshswarm/peers: which other nodes this one reaches through the mesh.
func (s *Server) probePeers(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	probes := []api.PeerProbe{}
	if m, _ := s.cfg.Member(); m.Dialer != nil {
		o := api.ProbeOptions{Node: r.FormValue("node"), Measure: httputils.BoolValue(r, "measure")}
		probes = append(probes, m.Dialer.ProbePeers(ctx, o)...)
	}
	return httputils.WriteJSON(w, http.StatusOK, probes)
}

// probeCA answers GET /meshswarm/authority.
func (s *Server) probeCA(ctx context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	var probe api.CAProbe
	if m, _ := s.cfg.Member(); m.Authority != nil {
		probe = m.Authority.ProbeCA(ctx)
	}
	return httputils.WriteJSON(w, http.StatusOK, probe)
}

// maxBackupKey limits the request's body, which says how to seal a backup.
const maxBackupKey = 4 << 10

// backup answers POST /meshswarm/backup on any manager: a file with the whole state of the swarm at one index, sealed
// with the key in the request's body. Without a leader it holds this manager's state. A truncated file cannot be opened
// (secrets.Archive).
func (s *Server) backup(_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	_, v, err := s.backend.View()
	if err != nil {
		return err
	}
	m, _ := s.cfg.Member()
	if m.Backup == nil {
		return apierr.NotSupported("backups are not supported here")
	}
	if err := httputils.CheckForJSON(r); err != nil {
		return err
	}
	how, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBackupKey))
	if err != nil {
		return apierr.Invalid("read the backup's key: %v", err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	return m.Backup(v, how, w)
}

func (s *Server) digest(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	c, err := s.backend.Manager()
	if err != nil {
		return err
	}
	v, sum := c.Store().View(), sha256.New()
	if err := v.Snapshot(sum); err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK,
		api.StateDigest{Index: v.Index(), SHA256: hex.EncodeToString(sum.Sum(nil))})
}

func (s *Server) dryRun(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	var req api.DryRunRequest
	if err := peek(r, &req); err != nil {
		return err
	}
	if !isForwarded(ctx) {
		var answer api.DryRunResponse
		for i, c := range req.Changes {
			if name := createdNetwork(c); name != "" && s.engine.localNetwork(name) {
				answer.Refused = append(answer.Refused, api.NewRefusal(i, control.NameTaken(name)))
			}
		}
		if len(answer.Refused) > 0 {
			return httputils.WriteJSON(w, http.StatusOK, answer)
		}
	}
	return s.leader.viaLeader(func(_ context.Context, w http.ResponseWriter, _ *http.Request,
		_ map[string]string) error {
		answer, err := s.backend.DryRun(req)
		if err != nil {
			return err
		}
		return httputils.WriteJSON(w, http.StatusOK, answer)
	})(ctx, w, r, vars)
}

// createdNetwork returns the name of the network that a change creates.
func createdNetwork(c api.Change) string {
	var spec struct{ Name string }
	if c.Do != "create" || c.Kind != "network" || json.Unmarshal(c.Spec, &spec) != nil {
		return ""
	}
	return spec.Name
}

func (s *Server) describeCaller(_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	return httputils.WriteJSON(w, http.StatusOK, callerOf(r))
}
