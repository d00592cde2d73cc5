package control

import (
	"net/url"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// serviceVerdict answers api.RouteVerdict.
func (r request) serviceVerdict() (any, error) {
	change, err := parseAwaitedChange(r.URL.Query())
	if err != nil {
		return nil, err
	}
	return r.verdictOn(r.view, r.object, change)
}

func (b *Backend) verdictOn(v state.View, service string, change api.AwaitedChange) (api.Verdict, error) {
	s, err := FindService(v, service)
	if err != nil {
		return api.Verdict{}, err
	}
	return deploy.Judge(newTaskView(v).deployService(s), s, change, b.Now()), nil
}

func parseAwaitedChange(query url.Values) (c api.AwaitedChange, err error) {
	c.Kind = api.ChangeKind(query.Get(api.ParamChange))
	switch c.Kind {
	case "", api.AfterUpdate, api.AfterRollback, api.AfterScale, api.AfterRebalance, api.AfterStart:
	default:
		return c, apierr.Invalid("the parameter %s must be update, rollback, scale, rebalance or start",
			api.ParamChange)
	}

	if text := query.Get(api.ParamChangedAt); text != "" {
		if c.Since, err = time.Parse(time.RFC3339Nano, text); err != nil {
			return c, apierr.Invalid("the parameter %s must be a time in the form of RFC 3339", api.ParamChangedAt)
		}
	}
	if text := query.Get(api.ParamSpecVersion); text != "" {
		if c.SpecVersion, err = strconv.ParseUint(text, 10, 64); err != nil {
			return c, apierr.Invalid("the parameter %s must be a number", api.ParamSpecVersion)
		}
	}
	if text := query.Get(api.ParamReplicas); text != "" {
		replicas, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return c, apierr.Invalid("the parameter %s must be a number", api.ParamReplicas)
		}
		c.Replicas = &replicas
	}
	return c, nil
}
