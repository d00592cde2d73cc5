package control

import (
	"slices"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// The address of a webhook goes into the store. No response contains it.

func findWebhook(v state.View, name string) (int, error) {
	i := slices.IndexFunc(v.Webhooks(), func(w state.Webhook) bool { return w.Name == name })
	if i < 0 {
		return i, apierr.NotFound("there is no webhook %s: see `meshswarm notify ls`", name)
	}
	return i, nil
}

func (r request) listWebhooks() (any, error) { return api.WebhooksOf(r.view.Webhooks()...), nil }

func (r request) createWebhook() (any, error) {
	var spec api.WebhookSpec
	if err := httputils.ReadJSON(r.Request, &spec); err != nil {
		return nil, err
	}
	w := spec.Webhook()
	if w.Grace == 0 && w.Ping == 0 {
		w.Grace = state.DefaultGrace
	}
	if err := w.Check(); err != nil {
		return nil, apierr.Invalid("%w", err)
	}
	w.Created = r.Now().UTC()
	err := r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		switch _, missing := findWebhook(v, w.Name); {
		case missing == nil:
			return nil, apierr.Conflict("there is a webhook %s already: to change it, first run "+
				"`meshswarm notify rm %[1]s`", w.Name)
		case len(v.Webhooks()) >= state.MaxWebhooks:
			return nil, apierr.Conflict("the swarm has %d webhooks, which is the limit: remove one", state.MaxWebhooks)
		}
		c := v.Cluster().Clone()
		c.Webhooks = append(c.Webhooks, *w)
		return []state.Op{updateOp(c)}, nil
	})
	return api.WebhooksOf(*w)[0], err
}

func (r request) removeWebhook() (any, error) {
	return nil, change(r.Backend, findWebhook, r.object, func(v state.View, i int) ([]state.Op, error) {
		c := v.Cluster().Clone()
		c.Webhooks = slices.Delete(c.Webhooks, i, i+1)
		return []state.Op{updateOp(c)}, nil
	})
}

// testWebhook sends a message, and stores the outcome: the webhook is a problem unless the message has arrived.
func (r request) testWebhook() (any, error) {
	i, err := findWebhook(r.view, r.object)
	if err != nil {
		return nil, err
	}
	tested, failure := r.view.Webhooks()[i], ""
	if err := r.TestWebhook(r.Context(), r.view, tested); err != nil {
		failure = err.Error()
	}
	if err := r.Context().Err(); err != nil { // the client has left, which says nothing about the receiver
		return nil, err
	}
	err = change(r.Backend, findWebhook, r.object, func(v state.View, i int) ([]state.Op, error) {
		if w := v.Webhooks()[i]; w.Failure == failure || !w.Created.Equal(tested.Created) {
			return nil, nil
		}
		c := v.Cluster().Clone()
		c.Webhooks[i].Failure = failure
		return []state.Op{updateOp(c)}, nil
	})
	if failure != "" {
		return nil, apierr.Conflict("webhook %s did not receive the message: %s", r.object, failure)
	}
	return nil, err
}
