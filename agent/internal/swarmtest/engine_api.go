package swarmtest

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/raft/state"
)

// serveEngine serves the engine's own socket, to which the node's API passes requests on. It knows only volumes.
func (a *agent) serveEngine(ctx context.Context) error {
	ln, err := a.sockets.listen(enginePort)
	if err != nil {
		return err
	}

	e := a.node.engine
	routes := http.NewServeMux()
	for _, version := range []string{"", "/{version}"} {
		routes.HandleFunc("GET "+version+"/_ping", servePing)
		routes.HandleFunc("GET "+version+"/volumes", e.serveVolumes)
		routes.HandleFunc("POST "+version+"/volumes/prune", e.servePrune)
		routes.HandleFunc("DELETE "+version+"/volumes/{name}", e.serveRemoval)
	}

	server := &http.Server{Handler: routes}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	return server.Serve(ln)
}

func servePing(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", api.MaxVersion) }

func (e *engine) serveVolumes(w http.ResponseWriter, r *http.Request) {
	f, _ := filters.FromJSON(r.FormValue("filters"))
	var answer volume.ListResponse
	for _, v := range e.listVolumes() {
		if len(v.UsedBy) == 0 || !f.Contains("dangling") {
			answer.Volumes = append(answer.Volumes, &v.Volume)
		}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

func (e *engine) servePrune(w http.ResponseWriter, r *http.Request) {
	f, _ := filters.FromJSON(r.FormValue("filters"))
	var answer volume.PruneReport
	for _, v := range e.listVolumes() {
		if f.Contains("all") && e.removeUnused(v.Name) {
			answer.VolumesDeleted = append(answer.VolumesDeleted, v.Name)
		}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

func (e *engine) serveRemoval(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	switch {
	case !slices.ContainsFunc(e.listVolumes(), func(v state.EngineVolume) bool { return v.Name == name }):
		w.WriteHeader(http.StatusNotFound)
	case e.removeUnused(name):
		w.WriteHeader(http.StatusNoContent)
	default:
		w.WriteHeader(http.StatusConflict)
	}
}

// removeUnused removes a volume that no container mounts, and reports whether it has. An engine does not tell its node.
func (e *engine) removeUnused(name string) bool {
	if len(e.users(name)) > 0 {
		return false
	}

	e.node.note("the engine removes volume %s", name)
	e.node.disk.vanish(name)
	return true
}
