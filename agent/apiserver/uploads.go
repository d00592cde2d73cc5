package apiserver

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/docker/docker/api/server/httpstatus"
	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/agent/node/uploadcache"
	"github.com/meshswarm/meshswarm/state/reason"
)

// uploadCache returns the cache of uploads, and the key of the caller's own entry in it.
func (s *Server) uploadCache(r *http.Request, named delta.Key) (*uploadcache.Cache, uploadcache.Key, error) {
	key := uploadcache.Key{Key: named}
	if key.Stack != "" && !api.IsStackName(key.Stack) {
		return nil, key, apierr.Invalid("%.100q is not the name of a stack", key.Stack)
	}

	if who := callerOf(r); who.Scope != nil {
		if key.Stack == "" || !who.Scope.HasStack(key.Stack) {
			return nil, key, forAdmins(who, "an upload outside of them")
		}
		key.Owner = who.Name
	}

	m, _ := s.cfg.Member()
	if m.Uploads == nil {
		return nil, key, apierr.Unavailable("this node is in no swarm")
	}
	return m.Uploads, key, nil
}

// uploadIndex answers api.RouteUploadIndex.
func (s *Server) uploadIndex(_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	query := r.URL.Query()
	cache, key, err := s.uploadCache(r, delta.Key{Stack: query.Get("stack"), Name: query.Get("name")})
	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/octet-stream")
	_, err = w.Write(cache.Index(key).Bytes())
	return err
}

// takingDeltas returns a handler whose body may also be a delta. next gets the whole archive, so it checks the same as
// without one.
func (s *Server) takingDeltas(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if r.ContentLength == 0 {
			return next(ctx, w, r, vars)
		}

		sent := bufio.NewReader(r.Body)
		r = r.WithContext(r.Context())
		r.Body = struct {
			io.Reader
			io.Closer
		}{sent, r.Body}
		if !delta.Begins(sent) {
			return next(ctx, w, r, vars)
		}

		upload, err := s.beginUpload(r, sent)
		if err != nil {
			defer linger(w, r)() // a client that is still sending must get the refusal
			return writeFailure(w, httpstatus.FromError(err), reason.FromError(err))
		}

		archive, sink := io.Pipe()
		defer archive.Close()
		invalid := make(chan error, 1)
		go func() { // it ends with the request, whose body the server closes
			err := upload.Decode(sink, sent)
			if errors.Is(err, delta.ErrInvalid) {
				invalid <- apierr.Invalid("%w: try again", err)
			}
			sink.CloseWithError(err)
		}()

		r.Body = archive
		r.ContentLength = -1
		err = next(ctx, w, r, vars)
		select {
		case err = <-invalid: // next has seen only that its body broke off
		default:
		}
		return err
	}
}

// beginUpload reads the header of a delta, and finds its base. Without that, the status is 409.
func (s *Server) beginUpload(r *http.Request, sent *bufio.Reader) (*uploadcache.Upload, error) {
	header, err := delta.ReadHeader(sent)
	if err != nil {
		return nil, apierr.Invalid("%w", err)
	}
	cache, key, err := s.uploadCache(r, header.Key)
	if err != nil {
		return nil, err
	}

	upload, err := cache.Begin(key, header.Base)
	if err != nil {
		return nil, apierr.Conflict("%w", err)
	}
	return upload, nil
}
