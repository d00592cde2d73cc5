package apiserver

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// These handlers restrict a deployer's requests before they are passed on to a node, which does not know the caller.

// ownTaskRequest matches the requests that a deployer may make to a task. It excludes archives (docker cp), because the
// engine reads and writes them with its own rights in a file system that the task controls. It also excludes inspecting
// the container, which reveals paths on the node.
var ownTaskRequest = lazyregexp.New(`^(port/[0-9]+|engine/(v[0-9]+\.[0-9]+/)?` +
	`(_ping|containers/task/(top|stats|attach|resize|(?P<exec>exec))|exec/[0-9a-zA-Z]+/(start|resize|json)))$`)

func (s *Server) proxyOwnTask(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	match := ownTaskRequest.FindStringSubmatch(vars["path"])
	if match == nil {
		return forAdmins(callerOf(r), "this")
	}
	if match[ownTaskRequest.SubexpIndex("exec")] != "" {
		var o container.ExecOptions
		if err := httputils.ReadJSON(r, &o); err != nil {
			return err
		}
		if o.Privileged {
			return forAdmins(callerOf(r), "a privileged exec")
		}
		body, _ := json.Marshal(o) // the engine gets only the fields that are known here
		setBody(r, body)
	}
	return s.proxyTask(ctx, w, r, vars)
}

// checkOwnData asks a node only about the paths, volumes and images that a deployer's stacks have. All others count as
// missing there.
func (s *Server) checkOwnData(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	var asked state.NodeCheck
	if err := httputils.ReadJSON(r, &asked); err != nil {
		return err
	}
	_, v, err := s.backendFor(r).View()
	if err != nil {
		return err
	}
	own := scope.DataOf(v, scopeOf(r))
	body, _ := json.Marshal(state.NodeCheck{ // plain data
		Tasks:   asked.Tasks,
		Paths:   keep(asked.Paths, func(path string) bool { return own.Paths[path] }),
		Volumes: keep(asked.Volumes, func(name string) bool { return own.Volumes[name] }),
		Images:  keep(asked.Images, func(name string) bool { return own.Images[name] }),
	})
	setBody(r, body)
	r.Header.Del("Accept-Encoding")
	answer := &limitedBuffer{}
	ask := s.onNode(api.RouteNodeCheck)
	if err := ask(ctx, answer, r, vars); err != nil {
		return err
	}
	var found state.NodeFindings
	if answer.Code != http.StatusOK || jsonbody.Unmarshal(answer.Bytes(), &found) != nil {
		return apierr.Unavailable("the node cannot say what it has (status %d)", answer.Code)
	}
	return httputils.WriteJSON(w, http.StatusOK, state.NodeFindings{
		Paths: found.Paths, Tasks: found.Tasks, RangeAccount: found.RangeAccount, ImageUsers: found.ImageUsers,
		ChangedFiles: found.ChangedFiles, Contents: found.Contents,
		Directories: keep(found.Directories, func(p state.DataPath) bool { return own.Services[p.Service] }),
	})
}

// maxFindings limits a node's answer to a check, which lists the changed files of its volumes.
const maxFindings = 32 << 20

// limitedBuffer holds the answer of another node. The proxy breaks off one that is longer than maxFindings.
type limitedBuffer struct{ listen.Buffer }

// Write implements http.ResponseWriter.
func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.Len()+len(p) > maxFindings {
		return 0, &http.MaxBytesError{Limit: maxFindings}
	}
	return b.Buffer.Write(p)
}
