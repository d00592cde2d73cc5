package swarmtest

import (
	"context"
	"net"
	"net/http"
	"testing/fstest"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/stats"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

func (a *agent) buildAPI() error {
	noEngine, err := newClient(func(context.Context) (net.Conn, error) { return nil, errNeedsLab })
	if err != nil {
		return err
	}
	ln, err := a.sockets.listen(apiPort)
	if err != nil {
		return err
	}
	member := apiserver.Member{
		Forward:   a,
		Stats:     a.stats,
		Snapshots: a.volumes.Source,
		Verifier:  a.verifier,
		Volumes:   socketVolumes{a},
	}
	a.api, err = apiserver.New(apiserver.Config{
		Listener: ln,
		Node:     a,
		Engine:   noEngine,
		Member:   func() (apiserver.Member, bool) { return member, true },
		NewToken: manager.NewToken,
		NewSpec:  manager.DefaultSpec,
		DataDir:  a.node.dir,
		Logger:   a.log,
	})
	return err
}

// newClient returns a client of Docker's API that has no other connections than those from dial.
func newClient(dial func(context.Context) (net.Conn, error)) (*client.Client, error) {
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableKeepAlives: true,
	}
	return client.NewClientWithOpts(client.WithHost("tcp://node.invalid:2375"),
		client.WithHTTPClient(&http.Client{Transport: transport}))
}

// serveTaskProxy serves the node's statistics to the managers.
func (a *agent) serveTaskProxy(ctx context.Context) error {
	sampler := stats.NewSampler(stats.SamplerConfig{
		Root:       fstest.MapFS{},
		Containers: func() map[string]stats.Container { return nil },
		Memory:     func(int) uint64 { return 0 },
		Traffic:    func() (map[string]stats.Counts, []stats.PairReport) { return nil, nil },
		Describe: func(r *stats.Report) {
			r.EngineError, _ = a.facts.Watch.State()
			r.Pace = control.PaceOf(a.Status())
		},
	})
	return meshport.Serve(ctx, meshport.TaskProxy, meshport.Listener(a.sockets, meshport.TaskProxy), sampler, nil)
}

func (a *agent) stats() apiserver.StatsSource {
	if c := a.collector.Load(); c != nil {
		return c
	}
	return nil
}

// RoundTrip implements apiserver.Member.Forward.
func (a *agent) RoundTrip(r *http.Request) (*http.Response, error) { return a.client.Do(r.URL.Host, r) }

// Status and the following methods implement control.LocalNode.
func (a *agent) Status() control.Status {
	status := control.Status{
		State:    swarm.LocalNodeStateActive,
		NodeID:   a.node.ID,
		NodeAddr: a.node.host.addr.String(),
		Hostname: a.node.Name,
		Manager:  a.identity().Role() == secrets.RoleManager,
		Error:    a.supervisor.Problem(),
		NoLeader: !a.connected.Load(),
	}
	if c := a.supervisor.Cluster(); c != nil {
		status.Raft = c
	}
	if status.Error != "" {
		status.State = swarm.LocalNodeStateError
	}
	return status
}

func (a *agent) Cluster() (control.Cluster, bool) {
	c := a.supervisor.Cluster()
	if c == nil || c.Store().View().Cluster() == nil {
		return nil, false
	}
	return c, true
}

func (a *agent) Assignments() state.Assignments { return a.assignments.Get() }

func (*agent) Init(context.Context, swarm.InitRequest) (string, error) { return "", errNeedsLab }
func (*agent) Join(context.Context, swarm.JoinRequest) error           { return errNeedsLab }
func (*agent) Unlock(context.Context, string) error                    { return errNeedsLab }
func (*agent) Leave(context.Context, bool) error                       { return errNeedsLab }
func (*agent) Down(context.Context) error                              { return errNeedsLab }
