package apiserver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/server/httputils"
	dockerimage "github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A manager records what its clients do to the names of images, so that a tag means the same on all managers.

// maxEngineMessage limits a line of an engine's progress that is looked at. Longer ones are the output of builds.
const maxEngineMessage = 64 << 10

// imageRecords returns this manager's view of the store, which has the records of images. It is false on a worker.
func (s *Server) imageRecords() (state.View, bool) {
	c, manager := s.cfg.Node.Cluster()
	if !manager {
		return state.View{}, false
	}
	return c.Store().View(), true
}

// recordImage has the leader store an event, and waits until this manager's store has it.
func (s *Server) recordImage(ctx context.Context, event api.ImageEvent) error {
	body, err := json.Marshal(event)
	if err != nil {
		return err
	}
	ctx = context.WithValue(ctx, userKey{}, nil) // the manager vouches for it, not the deployer who has caused it
	record := api.RouteRecordImage
	req, err := http.NewRequestWithContext(ctx, record.Method, record.Path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	rt, vars := s.match(req.Method, req.URL.Path)
	var answer listen.Buffer
	if err := s.leader.viaLeader(rt.handler)(ctx, &answer, req, vars); err != nil {
		return err
	}
	if answer.Code >= http.StatusBadRequest {
		return &engineError{code: answer.Code, body: answer.Bytes()}
	}
	return nil
}

// noteImage is recordImage after something that has happened in any case. Without the record, a tag still means the
// image that got it last.
func (s *Server) noteImage(ctx context.Context, event api.ImageEvent) {
	if err := s.recordImage(context.WithoutCancel(ctx), event); err != nil {
		s.log.Warn("record an image", "image", event.Image.Names, "err", err)
	}
}

// ownImage returns the record of an image in this node's engine that has just got some tags.
func (s *Server) ownImage(i dockerimage.InspectResponse, origin state.ImageOrigin, tags []string) state.Image {
	record := state.Image{
		ID: i.ID, Origin: origin, NodeID: s.cfg.Node.Status().NodeID, At: s.cfg.Now(), Digests: i.RepoDigests,
		Platform: state.ImagePlatform{OS: i.Os, Architecture: i.Architecture, Variant: i.Variant},
	}
	giveTags(&record, tags)
	return record
}

func giveTags(record *state.Image, tags []string) {
	record.Tags = map[string]time.Time{}
	for _, tag := range tags {
		record.Names = append(record.Names, imagecopy.Name(tag))
		record.Tags[imagecopy.Name(tag)] = record.At
	}
}

// noteTagged records that images in this node's engine have got some tags.
func (s *Server) noteTagged(ctx context.Context, origin state.ImageOrigin, tags ...string) {
	v, recording := s.imageRecords()
	if !recording {
		return
	}
	for _, tag := range tags {
		i, err := s.cfg.Engine.ImageInspect(context.WithoutCancel(ctx), tag)
		if err != nil {
			s.log.Warn("record an image", "image", tag, "err", err)
			continue
		}
		if i.Config != nil && i.Config.Labels[projectfiles.LabelSwarm] != "" {
			continue // it carries a project's files, and a secret is its record
		}
		record := s.ownImage(i, origin, []string{tag})
		known := v.Image(i.ID)
		if known != nil && known.Origin == state.ImageDeployBuilt && origin == state.ImageLoaded {
			record.Origin = state.ImageBuilt // a user's name makes it the user's, but it is still in no registry
		}
		s.noteImage(ctx, api.ImageEvent{Image: record})
	}
}

// imageHandler returns the handler for a request to the engine that changes the names of images, or nil for others.
// Builds have recordingBuild.
func (s *Server) imageHandler(method, path string) httputils.APIFunc {
	name, isOfImage := strings.CutPrefix(path, "/images/")
	switch {
	case method == http.MethodDelete && isOfImage:
		return s.removeImage(name)
	case method != http.MethodPost:
		return nil
	case path == "/images/load":
		return s.takingDeltas(afterSuccess(s.engine.proxy, s.afterLoad))
	case path == "/images/create":
		return afterSuccess(s.engine.proxy, s.afterCreate)
	case path == "/commit", isOfImage && strings.HasSuffix(name, "/tag"):
		return afterSuccess(s.engine.proxy, s.afterTag)
	case isOfImage && strings.HasSuffix(name, "/push"):
		return afterSuccess(s.engine.proxy, func(ctx context.Context, r *http.Request, _ []string) {
			s.afterPush(ctx, withTag(strings.TrimSuffix(name, "/push"), r))
		})
	}
	return nil
}

// recordingBuild returns a handler that records the tags of a build that has succeeded.
func (s *Server) recordingBuild(build httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		query, origin := r.URL.Query(), state.ImageBuilt
		if query.Get("buildid") == api.BuildOfDeploy {
			origin = state.ImageDeployBuilt
			query.Del("buildid")
			r.URL.RawQuery = query.Encode()
		}
		return afterSuccess(build, func(ctx context.Context, _ *http.Request, _ []string) {
			if !query.Has("outputs") || !exportsFiles(query.Get("outputs")) {
				s.noteTagged(ctx, origin, query["t"]...)
			}
		})(ctx, w, r, vars)
	}
}

// exportsFiles reports whether the outputs of a build are files for the client, instead of an image in the engine.
func exportsFiles(outputs string) bool {
	var list []struct{ Type string }
	_ = json.Unmarshal([]byte(outputs), &list) // the engine has accepted it
	return slices.ContainsFunc(list, func(o struct{ Type string }) bool { return o.Type == "local" || o.Type == "tar" })
}

func (s *Server) afterLoad(ctx context.Context, _ *http.Request, loaded []string) {
	s.noteTagged(ctx, state.ImageLoaded, loaded...)
}

func (s *Server) afterTag(ctx context.Context, r *http.Request, _ []string) {
	if repository := r.URL.Query().Get("repo"); repository != "" {
		s.noteTagged(ctx, state.ImageLoaded, withTag(repository, r))
	}
}

// afterCreate records an import. After a pull, the tag is the registry's again.
func (s *Server) afterCreate(ctx context.Context, r *http.Request, _ []string) {
	from := r.URL.Query().Get("fromImage")
	if from == "" {
		s.afterTag(ctx, r, nil)
		return
	}
	tag := imagecopy.Name(withTag(from, r))
	if v, recording := s.imageRecords(); recording && imagecopy.DigestOf(tag) == "" && v.Image(tag) != nil {
		s.noteImage(ctx, api.ImageEvent{Untagged: []string{tag}})
	}
}

func (s *Server) afterPush(ctx context.Context, name string) {
	i, err := s.cfg.Engine.ImageInspect(context.WithoutCancel(ctx), name)
	if v, recording := s.imageRecords(); recording && err == nil && v.Image(i.ID) != nil {
		s.noteImage(ctx, api.ImageEvent{Image: state.Image{
			ID: i.ID, Origin: state.ImageFound, Digests: i.RepoDigests,
			Repositories: []string{state.RepositoryOf(imagecopy.Name(name))},
		}})
	}
}

// withTag adds the request's parameter "tag" to a name. It may also be a digest.
func withTag(name string, r *http.Request) string {
	switch tag := r.URL.Query().Get("tag"); {
	case tag == "":
		return name
	case strings.Contains(tag, ":"):
		return name + "@" + tag
	default:
		return name + ":" + tag
	}
}

// removeImage returns the handler that removes an image from the engine, and its tag from the record. A shared name
// ends for the whole swarm, on whichever manager it is removed.
func (s *Server) removeImage(name string) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		tag := imagecopy.Name(name)
		v, recording := s.imageRecords()
		if !recording || imagecopy.DigestOf(tag) != "" || v.Image(tag) == nil {
			return s.engine.proxy(ctx, w, r, vars)
		}
		untag := api.ImageEvent{Untagged: []string{tag}}
		own, use, err := imagecopy.Lookup(ctx, s.cfg.Engine, tag)
		if err != nil {
			return err
		}
		if imagename.IsShared(tag) {
			if err := s.recordImage(ctx, untag); err != nil {
				return fmt.Errorf("end the sharing of %s: %w", tag, err)
			}
			if use == "" {
				return httputils.WriteJSON(w, http.StatusOK, []dockerimage.DeleteResponse{{Untagged: tag}})
			}
			return s.engine.proxy(ctx, w, r, vars)
		}
		return afterSuccess(s.engine.proxy, func(ctx context.Context, _ *http.Request, _ []string) {
			if own.ID == v.Image(tag).ID {
				s.noteImage(ctx, untag)
			}
		})(ctx, w, r, vars)
	}
}

// afterSuccess returns a handler that calls then if the engine has reported no error, with the tags that it says it has
// loaded. The client's response ends only after that.
func afterSuccess(
	next httputils.APIFunc, then func(ctx context.Context, r *http.Request, loaded []string),
) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		progress := &progressWriter{ResponseWriter: w}
		if err := next(ctx, progress, r, vars); err != nil {
			return err
		}
		progress.endLine()
		if progress.code < http.StatusMultipleChoices && !progress.failed {
			then(ctx, r, progress.loaded)
		}
		return nil
	}
}

// progressWriter passes an engine's response on, and reads the messages in it.
type progressWriter struct {
	http.ResponseWriter
	code   int
	line   []byte
	failed bool
	loaded []string
}

func (w *progressWriter) WriteHeader(code int) {
	w.code = code
	w.Header().Del("Content-Length")
	w.ResponseWriter.WriteHeader(code)
}

// FlushError holds back a response that has no body, which a client would take for the end.
func (w *progressWriter) FlushError() error {
	if w.code == http.StatusCreated {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (w *progressWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *progressWriter) Write(b []byte) (int, error) {
	for part := range bytes.Lines(b) {
		w.line = append(w.line, part[:min(len(part), maxEngineMessage-len(w.line))]...)
		if bytes.HasSuffix(part, []byte("\n")) {
			w.endLine()
		}
	}
	return w.ResponseWriter.Write(b)
}

func (w *progressWriter) endLine() {
	var m imagecopy.Message
	if json.Unmarshal(w.line, &m) != nil {
		m.Stream = string(w.line) // Docker's quiet load may answer in plain text
	}
	w.failed = w.failed || m.Error != "" || m.ErrorDetail.Message != "" || bytes.HasPrefix(w.line, []byte(`{"error`))
	if names, isLoaded := strings.CutPrefix(m.Stream, "Loaded image: "); isLoaded {
		for name := range strings.SplitSeq(strings.TrimSpace(names), ",") { // Podman lists them all
			if imagecopy.DigestOf(name) == "" && len(w.loaded) < api.MaxBuildNames {
				w.loaded = append(w.loaded, strings.TrimPrefix(name, "docker.io/"))
			}
		}
	}
	w.line = w.line[:0]
}
