package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
)

// maxEvents is how many events the page gets.
const maxEvents = 1000

type eventRow struct {
	ID                   string
	Time                 int64 // like all times of rows: milliseconds since 1970
	Kind, Action, Object string
	// Attributes has "name", and what has changed, such as "replicas.old" and "replicas.new".
	Attributes map[string]string
}

// timeline holds the latest events of the swarm, merged from all managers that were asked.
type timeline struct {
	mu   sync.Mutex
	rows []eventRow // by time and ID
}

// follow adds a manager's past events and then its new ones, until its stream or ctx ends. It calls added after each.
func (t *timeline) follow(ctx context.Context, manager *client.Client, added func()) {
	messages, failed := manager.Events(ctx, events.ListOptions{
		Since: "1", Filters: filters.NewArgs(filters.Arg("scope", "swarm")),
	})
	for {
		select {
		case e := <-messages:
			t.add(e)
			added()
		case <-failed: // the readings find out whether the manager is lost
			return
		}
	}
}

func (t *timeline) add(e events.Message) {
	e = allowlist.Copy(allowlist.Event, e)
	t.insert(eventRow{
		ID: fmt.Sprint(e.TimeNano, "-", e.Actor.ID, "-", e.Action), Time: e.TimeNano / 1e6,
		Kind: string(e.Type), Action: string(e.Action), Object: e.Actor.ID, Attributes: e.Actor.Attributes,
	})
}

// addLoss notes that the manager in use has stopped answering. The swarm has no event for a short outage.
func (t *timeline) addLoss(manager string, at time.Time) {
	t.insert(eventRow{
		ID: fmt.Sprint(at.UnixNano(), "-", lost), Time: millis(at), Kind: "manager", Action: lost,
		Attributes: map[string]string{"name": manager},
	})
}

func (t *timeline) insert(row eventRow) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, known := slices.BinarySearchFunc(t.rows, row, func(a, b eventRow) int {
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.ID, b.ID))
	})
	if !known {
		t.rows = slices.Insert(t.rows, at, row)
		t.rows = t.rows[max(0, len(t.rows)-maxEvents):]
	}
}

func (t *timeline) table() table {
	t.mu.Lock()
	defer t.mu.Unlock()
	return tableOf(t.rows, func(e *eventRow) (string, any) { return e.ID, e })
}
