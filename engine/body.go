package engine

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

// maxBody is twice the limit of the node's socket, whose requests may grow on their way here.
const maxBody = 8 << 20

// streamedRoutes are the routes whose body is an archive or a connection.
var streamedRoutes = []string{
	"/build", "/images/load", "/images/create", "/containers/{name:.*}/archive", "/containers/{name:.*}/attach",
}

// limitBody refuses a request to a route if decoding its body would take too much memory.
func limitBody(route string, r *http.Request) error {
	if r.ContentLength == 0 || slices.Contains(streamedRoutes, route) {
		return nil
	}

	body, err := jsonbody.Hold(r, maxBody)
	if err != nil {
		return errdefs.InvalidParameter(fmt.Errorf("read the request, which may have %d bytes: %w", maxBody, err))
	}

	_, err = jsonbody.Check(body, maxBody)
	return err
}
