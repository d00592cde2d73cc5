package worker

import (
	"context"
	"slices"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
	"github.com/meshswarm/meshswarm/state/reason"
)

const postgresPort = 5432

// postgresNotReady returns a message if a task is a PostgreSQL server that still refuses clients on one of the awaited
// ports. Unlike most servers, it listens before it is ready. A health check takes the place of the question.
func (r *runner) postgresNotReady(ctx context.Context, t state.AssignedTask, awaited []uint16) reason.Message {
	c := t.Spec.ContainerSpec
	isPostgres := c != nil && dbimage.IsPostgres(c.Image) && slices.Contains(awaited, postgresPort)
	if !isPostgres || r.w.cfg.PostgresIsStarting == nil {
		return reason.Message{}
	}

	isChecked, _ := r.hasHealthCheck(ctx) // if that is not known, the question does no harm
	if isChecked || !r.w.cfg.PostgresIsStarting(ctx, t, postgresPort) {
		return reason.Message{}
	}

	m := reason.Sprintf("does not accept clients on port %d yet: PostgreSQL is starting up", postgresPort)
	return m.With(reason.Reason{Code: reason.NotServing, Port: postgresPort})
}
