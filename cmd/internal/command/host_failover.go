package command

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

const (
	// headStart is how long a manager may take to answer before the next one is asked, too.
	headStart = 300 * time.Millisecond
	// probeTimeout is longer than a manager waits for an election.
	probeTimeout = 20 * time.Second
	// builderPatience is how long a build waits for the manager that has its cache.
	builderPatience = 10 * time.Second
	// nextLoginAfter is the ssh option that limits the wait for one machine if there are others to try.
	nextLoginAfter = "ConnectTimeout=8"

	// The connections that Probe and checkManager use.
	probesOverTLS, probesOverSSH = 1, 2
)

// failover keeps a command at one of several managers for as long as that one accepts connections: some requests are
// about the manager's own engine. The zero value is ready.
type failover struct {
	mu     sync.Mutex
	chosen *endpoint
	// choosing is the search in progress, or nil.
	choosing *choice
	// failed is the ssh address of the manager that was last passed over.
	failed string
}

// PassOverManager makes a client's next request choose a manager again, for a command whose manager has stopped
// answering. A frozen manager still accepts connections.
func (p *Program) PassOverManager(node *client.Client) {
	_ = node.Close() // only its idle connections

	f := &p.failover
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.chosen != nil {
		f.chosen, f.failed = nil, f.chosen.login
	}
}

// inOrder returns managers with ssh addresses in the order in which to try them. The one that was passed over is last.
func (f *failover) inOrder(all []endpoint) []endpoint {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := slices.IndexFunc(all, func(e endpoint) bool { return e.login == f.failed }) + 1
	return slices.Concat(all[next:], all[:next])
}

// dial connects to the manager in use, or else to the one that choose returns.
func (f *failover) dial(ctx context.Context, choose func() (*endpoint, error)) (net.Conn, error) {
	f.mu.Lock()
	e := f.chosen
	f.mu.Unlock()
	if e != nil {
		if conn, err := e.dial(ctx); err == nil {
			return conn, nil
		}
	}

	e, err := f.replace(ctx, e, choose)
	if err != nil {
		return nil, err
	}
	return e.dial(ctx)
}

// replace returns the manager to use instead of old, which may be nil. Concurrent calls share one choice.
func (f *failover) replace(ctx context.Context, old *endpoint, choose func() (*endpoint, error)) (*endpoint, error) {
	f.mu.Lock()
	chosen, c := f.chosen, f.choosing
	isReplaced := chosen != nil && chosen != old
	begins := c == nil && !isReplaced
	if begins {
		c = &choice{done: make(chan struct{})}
		f.choosing = c
	}
	f.mu.Unlock()

	if isReplaced {
		return chosen, nil
	}
	if begins {
		c.manager, c.err = choose()
		c.isAbandoned = ctx.Err() != nil
		f.finish(c)
		return c.manager, c.err
	}

	select {
	case <-c.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if c.isAbandoned {
		return f.replace(ctx, old, choose)
	}
	return c.manager, c.err
}

func (f *failover) finish(c *choice) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if c.err == nil {
		f.chosen = c.manager
	}
	f.choosing = nil
	close(c.done)
}

// choice is one search for a manager. Its fields may be read when done is closed.
type choice struct {
	done    chan struct{}
	manager *endpoint
	err     error
	// isAbandoned is set if the request that began the search has ended.
	isAbandoned bool
}

// firstAnswering returns the first manager that admits the caller. A manager that is cut off from the others does not.
func firstAnswering(ctx context.Context, all []endpoint) (*endpoint, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(all))
	done := make(chan int, len(all))
	for asked, answered := 0, 0; answered < len(all); {
		if i := asked; i < len(all) {
			asked++
			go func() {
				errs[i] = all[i].Probe(ctx)
				done <- i
			}()
		}
		select {
		case i := <-done:
			answered++
			if errs[i] == nil {
				return &all[i], nil
			}
		case <-time.After(headStart):
		}
	}
	return nil, noneAnswers(ctx, errs)
}

// ManagerWithID returns a client for one of an access file's managers, with its info. It returns nil if that manager
// does not answer within builderPatience, or the command knows only one.
func (p *Program) ManagerWithID(ctx context.Context, nodeID string) (*client.Client, system.Info) {
	if nodeID == "" || p.Manager != nil || p.ContextName() != "" {
		return nil, system.Info{}
	}
	all, err := p.Managers()
	if err != nil || len(all) < 2 {
		return nil, system.Info{}
	}
	ctx, cancel := context.WithTimeout(ctx, builderPatience)
	defer cancel()
	infos := make([]system.Info, len(all))
	var asking sync.WaitGroup
	for i, node := range all {
		asking.Go(func() {
			infos[i], _ = node.Info(ctx) // one that fails has no ID
			if infos[i].Swarm.NodeID == nodeID {
				cancel()
			}
		})
	}
	asking.Wait()
	found := slices.IndexFunc(infos, func(i system.Info) bool { return i.Swarm.NodeID == nodeID })
	if found < 0 {
		return nil, system.Info{}
	}
	return all[found], infos[found]
}

// managersEndpoint is the first of a context's ssh addresses at which a manager of its swarm answers.
func (p *Program) managersEndpoint(name, swarmID string, hosts []string) (_ endpoint, err error) {
	nothingToCheck := len(hosts) == 1 && swarmID == ""
	all := make([]endpoint, len(hosts))
	for i, host := range hosts {
		all[i], err = p.sshEndpoint(host, func() []string {
			if len(hosts) == 1 {
				return hostKeyOptions(host)
			}
			return append(hostKeyOptions(host), "-o", nextLoginAfter)
		})
		if err != nil || nothingToCheck {
			return all[i], err
		}
	}
	return endpoint{host: sshHost, dial: func(ctx context.Context) (net.Conn, error) {
		return p.failover.dial(ctx, func() (*endpoint, error) {
			all := p.failover.inOrder(all)
			i, passed, err := firstManager(ctx, swarmID, all)
			if err != nil {
				return nil, err
			}
			if passed != nil {
				fmt.Fprintf(p.Err, "%v\nnote: using %s instead\n", passed, all[i].login)
				preferManager(name, all[i].login)
			}
			return &all[i], nil
		})
	}}, nil
}

// firstManager logs in at one machine after another, because a login may ask for a password. It returns the index of
// the first manager, and in passed the reasons for skipping those before it. Without a manager it returns the first
// node that answers, which the user may want to repair. A manager of another swarm is never used.
func firstManager(ctx context.Context, swarmID string, all []endpoint) (_ int, passed, _ error) {
	var errs []error
	firstNode := -1
	for i, e := range all {
		node, err := e.client()
		if err != nil {
			return 0, nil, err
		}
		isManager, err := e.checkManager(ctx, node, swarmID)
		node.Close()
		if unreachable, ok := errors.AsType[*unreachableError](err); ok {
			err = unreachable
		}
		switch {
		case err != nil:
			errs = append(errs, err)
		case isManager:
			return i, errors.Join(errs...), nil
		case firstNode < 0:
			firstNode = i
			fallthrough
		default:
			errs = append(errs, fmt.Errorf("the node at %s is not a manager", e.login))
		}
	}
	if firstNode < 0 {
		return 0, nil, noneAnswers(ctx, errs)
	}
	return firstNode, nil, nil
}

// OtherManager returns a client for a manager of the swarm swarmID. It skips the node nodeID and its ssh account.
func (p *Program) OtherManager(ctx context.Context, account, swarmID, nodeID string) (*client.Client, error) {
	all, err := p.endpoints()
	if err != nil {
		return nil, err
	}
	if hosts := p.SSHHosts(); len(hosts) > 0 {
		all = nil
		for _, host := range hosts {
			e, err := p.sshEndpoint(host, func() []string { return append(hostKeyOptions(host), "-o", nextLoginAfter) })
			if err == nil && SSHAccount(host) != account {
				all = append(all, e)
			}
		}
	}
	for _, e := range all {
		node, err := e.client()
		if err != nil {
			return nil, err
		}
		info, err := node.Info(ctx)
		managesSwarm := info.Swarm.ControlAvailable && pointer.Value(info.Swarm.Cluster).ID == swarmID
		if err == nil && managesSwarm && info.Swarm.NodeID != nodeID {
			return node, nil
		}
		node.Close()
	}
	return nil, errors.New("commands reach the swarm only through this manager: name another with --host, or add " +
		"one to the context with `meshswarm node add ssh://user@manager`")
}

// checkManager reports whether the node is a manager, and fails for one of another swarm than swarmID, unless that is
// empty. It needs no leader.
func (e endpoint) checkManager(ctx context.Context, node *client.Client, swarmID string) (isManager bool, _ error) {
	ctx, stop := api.WithReadAhead(ctx)
	defer stop()
	if swarmID != "" {
		api.ReadAhead(ctx, node, api.Reading(node.Info))
	}

	ping, err := node.Ping(ctx)
	isManager = err == nil && ping.SwarmStatus != nil && ping.SwarmStatus.ControlAvailable
	if !isManager || swarmID == "" {
		return isManager, err
	}

	info, err := node.Info(ctx)
	if err == nil && pointer.Value(info.Swarm.Cluster).ID != swarmID {
		return false, fmt.Errorf("the node at %s is in another swarm now: name this context's managers with "+
			"`meshswarm context create`", e.login)
	}
	return true, err
}

// preferManager moves an address to the front of a context, so that later commands do not wait for a dead machine.
func preferManager(name, host string) {
	c, _ := ReadContext(name)
	hosts := SSHManagers(c)
	if i := slices.Index(hosts, host); i > 0 {
		_ = WriteContext(name, c.Metadata.SwarmID, slices.Concat(hosts[i:], hosts[:i])) // the old order works, too
	}
}

// noneAnswers is the error with the reasons of all managers.
func noneAnswers(ctx context.Context, errs []error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var reasons []string
	for _, err := range errs {
		if !slices.Contains(reasons, err.Error()) {
			reasons = append(reasons, err.Error())
		}
	}
	return &unreachableError{strings.Join(reasons, "\n")}
}

// Probe returns why the manager does not serve the caller, nil if it does.
func (e endpoint) Probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	node, err := e.client()
	if err != nil {
		return err
	}
	defer node.Close()

	answer, err := api.New(node).Open(ctx, api.RouteSelf.Request(), nil)
	var unreachable *unreachableError
	switch {
	case errors.As(err, &unreachable):
		return unreachable
	case err != nil:
		return err
	}
	return answer.Close()
}
