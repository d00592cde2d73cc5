package control

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// newsWait limits how long a request with api.SeenHeader waits. It is short, because a command takes a long silence
	// for a frozen manager, and an upgrade waits for the request.
	newsWait = 2 * time.Second
	// The progress also depends on the time, so it is computed again after newsPoll. For a large stack the pause is
	// ten times as long as the computation.
	newsPoll = 20 * time.Millisecond
)

// deployProgress returns the state of a deploy, as soon as that is news to the caller.
func (r request) deployProgress() (any, error) {
	wait, cancel := context.WithTimeout(r.Request.Context(), newsWait)
	defer cancel()

	seen := r.Header.Get(api.SeenHeader)
	for {
		began := time.Now()
		p, err := r.presentProgress()
		if err != nil {
			return nil, err
		}

		isNews := seen == "" || len(p.Messages) > 0 || p.Digest() != seen
		if isNews || ctxtime.Sleep(wait, max(newsPoll, 10*time.Since(began))) != nil {
			return p, nil
		}
		if _, r.view, err = r.View(); err != nil {
			return nil, err
		}
	}
}

func (r request) presentProgress() (none api.DeployProgress, _ error) {
	query := r.URL.Query()
	number, err := strconv.ParseUint(query.Get(api.ParamNumber), 10, 31)
	if err != nil {
		return none, apierr.Invalid("the parameter %s must be the number of a deploy", api.ParamNumber)
	}
	if number == 0 {
		return none, nil
	}
	from, err := strconv.ParseUint(cmp.Or(query.Get(api.ParamFrom), "0"), 10, 31)
	if err != nil {
		return none, apierr.Invalid("the parameter %s must be the index of a message", api.ParamFrom)
	}
	history := r.view.Deploys(r.object)
	for _, d := range history {
		if d.Number != int(number) || d.Run == nil {
			continue
		}
		var sw *deploy.Swarm
		if query.Has(api.ParamServices) {
			sw = r.stackView(r.view, r.object)
		}
		p := deploy.Progress(d, sw, int(from))
		if newest := history[len(history)-1]; newest != d {
			p.Newer = newest.Number
		}
		return p, nil
	}
	return none, apierr.NotFound("stack %s has no deploy %d: it has been removed, or newer deploys have replaced it",
		r.object, number)
}
