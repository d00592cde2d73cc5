package engine

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/server/router"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/pkg/ioutils"
	"github.com/docker/docker/pkg/jsonmessage"

	"github.com/meshswarm/meshswarm/engine/build"
	"github.com/meshswarm/meshswarm/engine/imagestore"
)

// imageRoutes are the routes of Docker's API for images. Docker's own router for them would bring its builder along.
type imageRoutes struct {
	images     *imageStore
	builder    *build.Builder
	registries *registrySettings
	events     *eventLog
	log        *slog.Logger
}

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

func (r imageRoutes) list(_ context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	f := filtersOf(req)
	if name := req.Form.Get("filter"); name != "" { // before version 1.41 of the API
		f.Add("reference", name)
	}
	for _, name := range slices.Concat(f.Get("before"), f.Get("since")) {
		if _, err := r.images.Get(name); err != nil {
			return err
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, r.images.summaries(image.ListOptions{Filters: f}))
}

// summaries lists the images, with the space that they take on the disk.
func (s *imageStore) summaries(o image.ListOptions) []*image.Summary {
	out := []*image.Summary{}
	usage, _ := s.Usage()
	for _, i := range s.List() {
		if !s.matches(&i, o.Filters) {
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

// matches applies the filters of a list. It also removes from i the names that the filter reference does not match.
func (s *imageStore) matches(i *imagestore.Image, f filters.Args) bool {
	for bound, order := range map[string]int{"before": -1, "since": 1} {
		for _, name := range f.Get(bound) {
			if other, err := s.Get(name); err != nil || i.Created.Compare(other.Created) != order {
				return false
			}
		}
	}
	if !is(f, "dangling", len(i.RepoTags) == 0) || !selects(f, i.Config.Config.Labels, i.Created) {
		return false
	}
	if !f.Contains("reference") {
		return true
	}
	unwanted := func(name string) bool {
		ref, err := reference.ParseNormalizedNamed(name)
		return err != nil || !slices.ContainsFunc(f.Get("reference"), func(pattern string) bool {
			found, _ := reference.FamiliarMatch(pattern, ref)
			return found
		})
	}
	i.RepoTags = slices.DeleteFunc(slices.Clone(i.RepoTags), unwanted)
	i.RepoDigests = slices.DeleteFunc(slices.Clone(i.RepoDigests), unwanted)
	return len(i.RepoTags)+len(i.RepoDigests) > 0
}

func (r imageRoutes) inspect(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	name := vars["name"]
	if r.images.isSandbox(name) { // its containers need no image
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

// messages returns a function that streams progress to a client, and one that ends the stream. The second writes an
// error as a message, because the HTTP status may have been sent already.
func messages(w http.ResponseWriter) (imagestore.Progress, func(error)) {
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
	had := r.images.List()
	out, err := r.images.Remove(vars["name"], httputils.BoolValue(req, "force"))
	if err != nil {
		return err
	}
	if !httputils.BoolValue(req, "noprune") {
		r.pruneSteps(had, out)
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// pruneSteps removes the cached steps of removed images, as Docker removes their untagged parents. Otherwise the steps
// would keep the layers, and the removal would free nothing. had lists the images before the removal.
func (r imageRoutes) pruneSteps(had []imagestore.Image, removed []image.DeleteResponse) (freed int64) {
	gone := slices.DeleteFunc(had, func(i imagestore.Image) bool {
		return !slices.Contains(removed, image.DeleteResponse{Deleted: i.ID.String()})
	})
	if len(gone) == 0 {
		return 0
	}
	return r.builder.PruneStepsOf(gone)
}

func (r imageRoutes) prune(_ context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	f := filtersOf(req)
	keep := func(i imagestore.Image) bool { return !selects(f, i.Config.Config.Labels, i.Created) }
	had := r.images.List()
	freed, removed, err := r.images.Prune(keep, is(f, "dangling", true))
	if err != nil {
		return err
	}
	freed += r.pruneSteps(had, removed)
	report := image.PruneReport{ImagesDeleted: removed, SpaceReclaimed: uint64(freed)}
	return httputils.WriteJSON(w, http.StatusOK, report)
}
