package apiserver

import (
	"cmp"
	"context"
	"net/http"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// The body of each request is read and checked here before its handler runs, unless it is listed as a stream. That
// includes the requests that only pass through to the engine.

const (
	// maxBody limits a body, in bytes, unless its route has another limit. A Raft entry holds 1.5 MiB, which base64 and
	// JSON enlarge.
	maxBody = 4 << 20
	// maxBodies limits the bytes of all bodies together, and maxDecoded what their values take (jsonbody.Check).
	maxBodies  = 32 << 20
	maxDecoded = 32 << 20
	// freeCost is what an ordinary request may take without waiting for large ones. Connections are limited, too.
	freeCost = 32 << 10
)

// engineStreams matches the engine's routes whose body is an archive or a connection. Podman has more below /libpod.
var engineStreams = lazyregexp.New(`^(PUT /containers/.+/archive|POST /containers/.+/attach|` +
	`POST /(build|session|grpc|images/(load|create)|plugins/create)|(POST|PUT) /libpod/.+)$`)

// isStream reports whether the body of a request is passed on as it arrives.
func (r *route) isStream(request *http.Request) bool {
	_, path := splitVersion(request.URL.Path)
	return r.Body == api.RawBody || r.Body == api.ArchiveBody || engineStreams.MatchString(request.Method+" "+path)
}

// maxBody returns the limit for a body that is no stream.
func (r *route) maxBody() int64 { return cmp.Or(r.MaxBody, maxBody) }

// bodyRoom is the memory for the bodies of all requests in progress.
type bodyRoom struct{ bytes, decoded *semaphore.Weighted }

func newBodyRoom() bodyRoom {
	return bodyRoom{bytes: semaphore.NewWeighted(maxBodies), decoded: semaphore.NewWeighted(maxDecoded)}
}

// bodyShare is what one request has taken of a bodyRoom.
type bodyShare struct {
	room    bodyRoom
	bytes   int64
	decoded atomic.Int64
}

// admit reads and checks the body of a request, as soon as there is room for it. The largest requests take half of the
// room, so that others go on beside one. Call leave afterwards, even if there is an error.
func (s *bodyShare) admit(rt *route, r *http.Request) error {
	limit := rt.maxBody()
	switch {
	case r.ContentLength == 0, rt.isStream(r):
		return nil
	case r.ContentLength > limit:
		return &http.MaxBytesError{Limit: limit}
	}

	body, err := s.read(r, limit)
	if err != nil || rt.Body == api.ContentBody {
		return err
	}

	cost, err := jsonbody.Check(body, limit)
	if err != nil {
		return apierr.Invalid("the request has %w: split it, or shorten its longest list or value", err)
	}
	if cost <= freeCost {
		return nil
	}

	taken, err := take(r.Context(), s.room.decoded, min(cost, maxDecoded/2))
	s.decoded.Store(taken)
	return err
}

// read returns the body of a request. Until it has arrived, one of unknown length counts as the longest possible.
func (s *bodyShare) read(r *http.Request, limit int64) (body []byte, err error) {
	expected := r.ContentLength
	if expected < 0 {
		expected = limit
	}
	if expected > freeCost {
		if s.bytes, err = take(r.Context(), s.room.bytes, min(expected, maxBodies/2)); err != nil {
			return nil, err
		}
	}

	if body, err = jsonbody.Hold(r, limit); err != nil {
		return nil, apierr.Invalid("read the request: %w", err)
	}

	unused := max(s.bytes-int64(len(body)), 0)
	s.room.bytes.Release(unused)
	s.bytes -= unused
	return body, nil
}

// answers gives back the room for decoding, once the answer begins. An exec may go on for hours, and must not keep
// others waiting. It may be called more than once.
func (s *bodyShare) answers() {
	if n := s.decoded.Swap(0); n > 0 {
		s.room.decoded.Release(n)
	}
}

// leave gives back all room.
func (s *bodyShare) leave() {
	s.answers()
	s.room.bytes.Release(s.bytes)
}

// take waits for n of a semaphore, and returns how much it has taken.
func take(ctx context.Context, from *semaphore.Weighted, n int64) (int64, error) {
	if from.Acquire(ctx, n) != nil {
		return 0, apierr.Unavailable("the request has ended")
	}
	return n, nil
}
