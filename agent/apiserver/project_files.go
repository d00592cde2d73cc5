package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"sync"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A deploy compares a checkout with the deployed version of each project path, and takes from that version the
// untracked files which the checkout lacks. Whoever may deploy a stack can also read these files in its tasks.

// archiveWriter writes the entries of a project's archive that wanted accepts, or all if that is nil.
type archiveWriter func(wanted func(name string) bool, w io.Writer) error

// projectArchive finds the secret with the files of a project path. It refuses all other secrets.
func (s *Server) projectArchive(ctx context.Context, r *http.Request, id string) (archiveWriter, error) {
	_, v, err := s.backend.View()
	if err != nil {
		return nil, err
	}
	secret, scope := cmp.Or(v.Secret(id), v.SecretByName(id)), scopeOf(r)
	if secret == nil || (scope != nil && !scope.HasStack(secret.Spec.Labels[state.LabelStack])) {
		return nil, apierr.Missing("secret", reason.Clip(id, 64))
	}
	if secret.Spec.Labels[state.LabelProjectPath] == "" {
		return nil, apierr.Invalid("secret %s does not have the files of a project", secret.Spec.Name)
	}
	m, _ := s.cfg.Member()
	if m.ProjectFiles == nil {
		return nil, apierr.Unavailable("this node is in no swarm")
	}
	return func(wanted func(string) bool, w io.Writer) error {
		err := m.ProjectFiles(ctx, secret.Spec.Data, wanted, w)
		if errors.Is(err, fs.ErrNotExist) {
			return apierr.NotFound("no node has the files of %s", secret.Spec.Labels[state.LabelProjectPath])
		}
		return err
	}, nil
}

// listProjectFiles answers api.RouteSecretFiles.
func (s *Server) listProjectFiles(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	write, err := s.projectArchive(ctx, r, vars["id"])
	if err != nil {
		return err
	}
	archive, sink := io.Pipe()
	var writer sync.WaitGroup
	defer writer.Wait()
	defer archive.Close()
	writer.Go(func() { sink.CloseWithError(write(nil, sink)) })
	files, err := projectfiles.Read(archive)
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, files)
}

// readProjectFiles answers api.RouteReadSecretFiles.
func (s *Server) readProjectFiles(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	write, err := s.projectArchive(ctx, r, vars["id"])
	if err != nil {
		return err
	}
	var names string
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, api.MaxCheck)).Decode(&names); err != nil {
		return apierr.Invalid("the list of files: %w", err)
	}
	w.Header().Set("Content-Type", "application/x-tar")
	return write(projectfiles.ParseShortNames(names).Has, w)
}
