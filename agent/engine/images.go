package engine

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/server/router"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/pkg/ioutils"
	"github.com/docker/docker/pkg/jsonmessage"

	"github.com/meshswarm/meshswarm/agent/engine/images"
)

// imageRoutes are the routes of Docker's API for images. Docker's own router for them would bring its builder along.
type imageRoutes struct{ *Engine }

// Routes implements router.Router.
func (r imageRoutes) Routes() []router.Route {
	return []router.Route{
		router.NewGetRoute("/images/json", r.list),
		router.NewGetRoute("/images/get", r.save),
		router.NewGetRoute("/images/{name:.*}/get", r.save),
		router.NewGetRoute("/images/{name:.*}/history", r.history),
		router.NewGetRoute("/images/{name:.*}/json", r.inspect),
		router.NewGetRoute("/distribution/{name:.*}/json", r.distribution),
		router.NewPostRoute("/images/load", r.load),
		router.NewPostRoute("/images/create", r.pull),
		router.NewPostRoute("/images/{name:.*}/push", r.push),
		router.NewPostRoute("/images/{name:.*}/tag", r.tag),
		router.NewPostRoute("/images/prune", r.prune),
		router.NewDeleteRoute("/images/{name:.*}", r.remove),
	}
}

// imageSummaries lists the images, with the space that they take on the disk.
func (e *Engine) imageSummaries(o image.ListOptions) []*image.Summary {
	out := []*image.Summary{}
	usage, _ := e.images.Usage()
	for _, i := range e.images.List() {
		if !e.matchesImage(&i, o.Filters) {
			continue
		}
		u := usage[i.ID]
		out = append(out, &image.Summary{
			ID: i.ID.String(), RepoTags: i.RepoTags, RepoDigests: i.RepoDigests, Created: i.Created.Unix(),
			Size: u.Size, SharedSize: u.Shared, Containers: u.Containers, Labels: i.Config.Config.Labels,
		})
	}
	return out
}

func (r imageRoutes) inspect(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	name := vars["name"]
	if r.isSandbox(name) { // its containers need no image
		its := &image.InspectResponse{ID: name, RepoTags: []string{name}, Os: "linux"}
		return httputils.WriteJSON(w, http.StatusOK, its)
	}
	i, err := r.images.Get(name)
	if err != nil {
		return err
	}
	out := &image.InspectResponse{
		ID: i.ID.String(), RepoTags: i.RepoTags, RepoDigests: i.RepoDigests,
		Created: i.Created.Format(time.RFC3339Nano),
		Author:  i.Config.Author, Architecture: i.Config.Architecture, Variant: i.Config.Variant, Os: i.Config.OS,
		Size: i.Size, Config: &i.Config.Config, RootFS: image.RootFS{Type: "layers"},
	}
	for _, l := range i.Layers {
		out.RootFS.Layers = append(out.RootFS.Layers, l.String())
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

func (r imageRoutes) history(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	i, err := r.images.Get(vars["name"])
	if err != nil {
		return err
	}
	out := []image.HistoryResponseItem{}
	for _, h := range i.Config.History {
		item := image.HistoryResponseItem{ID: "<missing>", CreatedBy: h.CreatedBy, Comment: h.Comment}
		if h.Created != nil {
			item.Created = h.Created.Unix()
		}
		out = append(out, item)
	}
	slices.Reverse(out)
	if len(out) > 0 {
		out[0].ID, out[0].Tags = i.ID.String(), i.RepoTags
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// messages returns what writes progress to a client, and what ends the answer: errors come after the header.
func messages(w http.ResponseWriter) (images.Progress, func(error)) {
	w.Header().Set("Content-Type", "application/json")
	out := ioutils.NewWriteFlusher(w)
	enc := json.NewEncoder(out)
	return func(m jsonmessage.JSONMessage) { _ = enc.Encode(m) }, func(err error) {
		if err != nil {
			_ = enc.Encode(jsonmessage.JSONMessage{Error: &jsonmessage.JSONError{Message: err.Error()}})
		}
	}
}

func (r imageRoutes) load(ctx context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	progress, end := messages(w)
	names, err := r.images.Load(ctx, req.Body, progress)
	for _, name := range names {
		what := "Loaded image: "
		if strings.HasPrefix(name, "sha256:") {
			what = "Loaded image ID: "
		}
		r.events.add(events.ImageEventType, events.ActionLoad, name, map[string]string{"name": name})
		progress(jsonmessage.JSONMessage{Stream: what + name + "\n"})
	}
	end(err)
	return nil
}

func (r imageRoutes) save(ctx context.Context, w http.ResponseWriter, req *http.Request, vars map[string]string) error {
	names := req.Form["names"]
	if name := vars["name"]; name != "" {
		names = []string{name}
	}
	for _, name := range names {
		if _, err := r.images.Get(name); err != nil {
			return err
		}
	}
	w.Header().Set("Content-Type", "application/x-tar")
	out := ioutils.NewWriteFlusher(w)
	defer out.Close()
	err := r.images.Save(ctx, out, names)
	if err != nil && out.Flushed() { // an error after the status would look like the archive's end
		r.log.Warn("save images", "images", names, "err", err)
		panic(http.ErrAbortHandler)
	}
	return err
}

func (r imageRoutes) tag(_ context.Context, w http.ResponseWriter, req *http.Request, vars map[string]string) error {
	target := req.Form.Get("repo")
	if tag := req.Form.Get("tag"); tag != "" {
		target += ":" + tag
	}
	if err := r.images.Tag(vars["name"], target); err != nil {
		return err
	}
	w.WriteHeader(http.StatusCreated)
	return nil
}

func (r imageRoutes) remove(_ context.Context, w http.ResponseWriter, req *http.Request, vars map[string]string) error {
	out, err := r.images.Remove(vars["name"], httputils.BoolValue(req, "force"))
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// networkRoutes are the networks that the engine has: none of its own, and the machine's.
type networkRoutes struct{}

// Routes implements router.Router.
func (networkRoutes) Routes() []router.Route {
	all := []network.Inspect{
		{Name: "host", ID: "host", Scope: "local", Driver: "host", Labels: map[string]string{}},
		{Name: "none", ID: "none", Scope: "local", Driver: "null", Labels: map[string]string{}},
	}
	list := func(_ context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
		f := filtersOf(req)
		wanted := slices.DeleteFunc(slices.Clone(all), func(n network.Inspect) bool {
			return !f.Match("name", n.Name) || !f.Match("id", n.ID) || !f.MatchKVList("label", n.Labels) ||
				!f.ExactMatch("driver", n.Driver) || !f.ExactMatch("scope", n.Scope) ||
				!f.ExactMatch("type", "builtin") || !is(f, "dangling", false)
		})
		return httputils.WriteJSON(w, http.StatusOK, wanted)
	}
	inspect := func(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
		i := slices.IndexFunc(all, func(n network.Inspect) bool { return n.Name == vars["id"] })
		if i < 0 {
			return errdefs.NotFound(fmt.Errorf("network %s not found", vars["id"]))
		}
		return httputils.WriteJSON(w, http.StatusOK, all[i])
	}
	prune := func(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
		return httputils.WriteJSON(w, http.StatusOK, network.PruneReport{NetworksDeleted: []string{}})
	}
	plugins := func(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
		return httputils.WriteJSON(w, http.StatusOK, []string{})
	}
	plugin := func(_ context.Context, _ http.ResponseWriter, _ *http.Request, vars map[string]string) error {
		// `docker inspect` looks here last.
		return errdefs.NotFound(fmt.Errorf("plugin %q not found", vars["name"]))
	}
	return []router.Route{
		router.NewGetRoute("/networks", list),
		router.NewGetRoute("/networks/", list),
		router.NewGetRoute("/networks/{id:.*}", inspect),
		router.NewPostRoute("/networks/prune", prune),
		router.NewGetRoute("/plugins", plugins),
		router.NewGetRoute("/plugins/{name:.*}/json", plugin),
	}
}

// waysOut say what to use in place of what this engine does not have, by parts of paths.
var waysOut = []struct{ path, instead string }{
	{"/session", noBuildKit},
	{"/grpc", noBuildKit},
	{"/build/cancel", noBuildKit},
	{"/images/search", "search: use the registry's web site"},
	{"/networks/", "networks of its own: use --network host, or a network of the swarm (`docker network create " +
		"--driver overlay --attachable`, at the node's socket)"},
	{"/plugins/", "plugins: use a node with Docker"},
}

// notServed answers for what this engine does not have.
func notServed(w http.ResponseWriter, r *http.Request) {
	what := r.Method + " " + r.URL.Path
	for _, way := range waysOut {
		if strings.Contains(r.URL.Path, way.path) {
			what = way.instead
			break
		}
	}
	_ = httputils.WriteJSON(w, http.StatusNotImplemented, map[string]string{
		"message": "the built-in container engine has no " + what,
	})
}
