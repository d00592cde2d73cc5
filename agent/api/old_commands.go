package api

import (
	"context"
	"net/http"
	"regexp"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/agent/internal/control/apierr"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// commandRelease matches the User-Agent of a meshswarm command with a numbered version. Group 1 is the release: 0.6 for
// both 0.6.1 and 0.6.0-dev.
var commandRelease = regexp.MustCompile(`^meshswarm/v?([0-9]{1,4}\.[0-9]{1,4})(?:[-+. ]|$)`)

// refuseOldCommands refuses all requests of a command from before state.OldestRelease, which would deploy stacks
// without the settings that it does not know.
//
// That includes reads. Such a command names its version only in requests for Docker's routes, so the one that submits a
// deploy cannot be recognized, but the ping and the lists before it can. The status is 400, because the command would
// take 404 and 501 for signs of an older swarm, and try another route.
func refuseOldCommands(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		m := commandRelease.FindStringSubmatch(r.UserAgent())
		if m == nil || !versions.LessThan(m[1], state.OldestRelease) {
			return next(ctx, w, r, vars)
		}

		text := "this command is meshswarm " + m[1] + ", which is too old for the node: install meshswarm " +
			state.OldestRelease + " or later"
		return apierr.Invalid("%w", reason.Public(text).Err())
	}
}
