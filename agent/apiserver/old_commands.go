package apiserver

import (
	"context"
	"net/http"
	"strings"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// refuseOldCommands refuses all requests of a command from before state.OldestRelease, which would deploy stacks
// without the settings that it does not know.
//
// That includes reads. Such a command names its version only in requests for Docker's routes, so the one that submits a
// deploy cannot be recognized, but the ping and the lists before it can. The status is 400, because the command would
// take 404 and 501 for signs of an older swarm, and try another route.
func refuseOldCommands(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		version, isOurs := strings.CutPrefix(r.UserAgent(), "meshswarm/")
		release := state.OldRelease(version)
		if !isOurs || release == "" {
			return next(ctx, w, r, vars)
		}

		text := "this command is meshswarm " + release + ", which is too old for the node: install meshswarm " +
			state.OldestRelease + " or later"
		return apierr.Invalid("%w", reason.Public(text).Err())
	}
}
