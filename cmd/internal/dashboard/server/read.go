package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// answerTimeout limits a small request. A manager waits ten seconds for a leader before it answers without one.
	answerTimeout = 15 * time.Second
	// listTimeout limits the lists of one reading.
	listTimeout = 2 * time.Minute
	// maxAge is how old the lists may get while the store does not change. Problems also depend on the time, and not
	// everything that nodes report is stored.
	maxAge = 10 * time.Second
	// statsAge is how old the metrics may get before they are read again.
	statsAge = 2 * time.Second
	// maxUpdates limits the number of updating services whose old tasks are marked, because each needs a request.
	maxUpdates = 32
)

// rights is the row that says what the user may do. The managers enforce it; the page only hides the rest.
type rights struct {
	api.Rights
	// Actions are those for which the page shows a button.
	Actions []string
}

// reader reads the swarm from one manager.
type reader struct {
	own     api.Client
	manager *client.Client
	name    string // the manager's
	rights  api.Rights
	wasLive bool

	index           string // of the store at the last reading
	listed, counted time.Time
	stats           api.Stats
}

// greet checks that the node is a manager, and reads its name and the user's rights.
func (r *reader) greet(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	info, err := r.manager.Info(ctx)
	if err != nil {
		return err
	}
	if !info.Swarm.ControlAvailable {
		// A manager that has started without a majority has no store to answer from.
		if ping, _ := r.manager.Ping(ctx); ping.SwarmStatus != nil && ping.SwarmStatus.ControlAvailable {
			return errdefs.ErrUnavailable.WithMessage("this manager cannot reach a majority of the managers")
		}
		return errors.New("this node is not a swarm manager: name one with --host")
	}
	if r.rights, err = r.own.Self(ctx); err != nil {
		return fmt.Errorf("read your permissions: %w", err)
	}
	machine, _ := r.own.Machine(ctx) // it needs no leader; info has the name of the engine's machine
	r.name = cmp.Or(machine.Hostname, info.Name)
	return nil
}

// read returns the tables that may have changed, and the state of the connection: live or leaderless.
func (r *reader) read(ctx context.Context) (tables snapshot, state string, err error) {
	index, state, err := r.storeIndex(ctx)
	if err != nil {
		return nil, "", err
	}
	who := rights{allowlist.Copy(allowlist.Rights, r.rights), allowedActions(r.rights.Role)}
	tables = snapshot{"rights": {"": encode(who)}}
	if time.Since(r.counted) > statsAge {
		stats := ask(ctx, r.own, api.RouteStats.Request())
		tables["stats"] = table{"": encode(stats.reduced(allowlist.Stats))}
		r.stats, r.counted = api.Stats{}, time.Now()
		_ = json.Unmarshal(stats.Value, &r.stats) // without them, the problems are those of the lists
	}
	switch {
	case state != live: // only a leader lists anything
		r.index = ""
	case index == "" || index != r.index || time.Since(r.listed) > maxAge:
		lists, err := r.lists(ctx)
		if err != nil {
			return nil, "", err
		}
		tables, r.index, r.listed = tables.with(lists), index, time.Now()
	}
	return tables, state, nil
}

// storeIndex returns the store's index, which is "" if the manager does not report it, and whether the swarm is live or
// leaderless.
func (r *reader) storeIndex(ctx context.Context) (index, state string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	index, err = r.own.Index(ctx)
	switch {
	case api.StatusOf(err) == http.StatusServiceUnavailable:
		return "", leaderless, nil
	case err != nil && api.StatusOf(err) == 0:
		return "", "", err
	}
	return index, live, nil
}

// objects are the lists of one reading, filtered by the allowlist. Rows are made from nothing else.
type objects struct {
	nodes    []swarm.Node
	services []swarm.Service
	tasks    []swarm.Task
	networks []network.Summary
	secrets  []swarm.Secret
	configs  []swarm.Config
	runs     map[string]state.Runs
	stats    api.Stats
	// scope is set for a deployer.
	scope *state.Scope
}

// lists reads the swarm's objects, and returns their tables. The table "unread" holds the errors of optional lists.
func (r *reader) lists(ctx context.Context) (snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	ctx, marks := api.CollectErrors(ctx)
	o := objects{scope: r.rights.Scope}
	var g errgroup.Group
	m := r.manager
	// The page is useful without these lists: networks need the manager's engine, and a role may be denied a list.
	var networks, secrets, configs error
	// A client keeps two connections open. More concurrent requests would open new ones each time, which over ssh can
	// mean a login.
	var all health.Swarm
	g.Go(func() (err error) { all, err = health.Read(ctx, m, r.own, &r.stats); return err })
	g.Go(func() error {
		o.networks, networks = m.NetworkList(ctx, network.ListOptions{
			Filters: filters.NewArgs(filters.Arg("scope", "swarm")),
		})
		o.secrets, secrets = m.SecretList(ctx, swarm.SecretListOptions{})
		o.configs, configs = m.ConfigList(ctx, swarm.ConfigListOptions{})
		return nil
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}
	listed, problems := health.Public(all, time.Now())
	o.nodes, o.services, o.tasks = listed.Nodes, listed.Services, listed.Tasks
	o.runs, o.stats = listed.Runs, listed.Stats
	o.networks = allowlist.Copy(allowlist.Network, o.networks)
	o.secrets, o.configs = allowlist.Copy(allowlist.Content, o.secrets), allowlist.Copy(allowlist.Content, o.configs)
	tables := o.tables(r.oldTasks(ctx, &o))
	tables["unread"] = table{}
	for name, err := range map[string]error{"networks": networks, "secrets": secrets, "configs": configs} {
		if err != nil {
			tables["unread"][name] = encode(reason.Shown(marks.Message(err)))
		}
	}
	tables["problems"] = table{"": encode(problems)}
	tables["safety"] = safetyTable(o.nodes, o.stats, time.Now())
	return tables, nil
}

// oldTasks returns the tasks that a running or paused update has still to replace, or has replaced.
func (r *reader) oldTasks(ctx context.Context, o *objects) map[string]bool {
	asked, current := map[string]bool{}, map[string]bool{}
	for _, s := range o.services {
		if !health.Unfinished(&s) || len(asked) == maxUpdates {
			continue
		}
		tasks, err := r.manager.TaskList(ctx, swarm.TaskListOptions{
			Filters: filters.NewArgs(filters.Arg("service", s.ID), filters.Arg("_up-to-date", "true")),
		})
		asked[s.ID] = err == nil
		for _, t := range tasks {
			current[t.ID] = true
		}
	}
	old := map[string]bool{}
	for _, t := range o.tasks {
		if asked[t.ServiceID] && !current[t.ID] {
			old[t.ID] = true
		}
	}
	return old
}
