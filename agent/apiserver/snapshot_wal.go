package apiserver

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// reachQuery is the "reach" parameter of a snapshot listing. It asks how far PostgreSQL's write-ahead log (WAL) can
// roll each snapshot forward, up to until, or to the log's end if until is zero.
type reachQuery struct {
	asked bool
	until time.Time
}

func parseReach(r *http.Request) (q reachQuery, err error) {
	text := r.FormValue("reach")
	q.asked = text != ""
	if !q.asked || text == api.ReachEnd {
		return q, nil
	}
	if q.until, err = time.Parse(time.RFC3339, text); err != nil {
		return q, apierr.Invalid("reach %.40q is neither a time nor %s", text, api.ReachEnd)
	}
	return q, nil
}

// withWAL wraps sink so that it adds the WAL to the snapshot being read, if the request has the "wal" parameter.
func withWAL(
	ctx context.Context, r *http.Request, src snapshot.Source, names map[string]string, sink snapshot.Sink,
) (snapshot.Sink, error) {
	text := r.FormValue("wal")
	if text == "" {
		return sink, nil
	}
	index, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil, apierr.Invalid("wal %.40q is not the index of a chunk", text)
	}
	headers, err := src.Snapshots(ctx)
	i := slices.IndexFunc(headers, func(h snapshot.Header) bool { return h.ID == r.FormValue("id") })
	if err != nil || i < 0 {
		return sink, err // Restore reports a missing snapshot
	}
	wal, err := snapshot.OpenWAL(ctx, src, headers)
	if err != nil {
		return nil, err
	}
	return wal.Overlay(ctx, &headers[i], snapshot.WALPoint{Index: index}, names, sink), nil
}
