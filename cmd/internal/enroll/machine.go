package enroll

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// level is the first whose nodes send their binary, and whose binary has the command `enroll`.
	level = 3
	// readyTimeout is how long a node that has joined may take to become Ready.
	readyTimeout = time.Minute
	// passwordTries is how often the user is asked for sudo's password, as by sudo itself.
	passwordTries = 3
)

// errNoManager: the machine through which the swarm was reached is no manager any more, and was left alone.
var errNoManager = errors.New("it is no manager")

// add makes a machine a node. While there is no client for the swarm, the machine's login becomes that.
func (a *adding) add(ctx context.Context, m machine) (err error) {
	r, isFirst := Request{Up: a.up, Sudo: a.sudo}, a.swarm == nil
	var managers []swarm.Node
	if isFirst {
		c, _ := command.ReadContext(a.ContextName()) // there may be none
		r.OnlyManager, r.SwarmID = a.HasSwarm(), c.Metadata.SwarmID
	} else if managers, err = a.invite(ctx, &r); err != nil {
		return err
	}
	l, err := logIn(ctx, m.url)
	if err != nil {
		return err
	}
	defer func() {
		if !isFirst || a.swarm == nil {
			l.close()
		}
	}()
	b := binary{sum: l.installed}
	if r.OnlyManager && l.installed == "" {
		return errNoManager
	} else if !r.OnlyManager {
		if b, err = a.chooseBinary(ctx, l, r.Version, managers); err != nil {
			return err
		}
	}
	if b.sum != l.installed {
		fmt.Fprintf(a.Err, "%s: sending the binary of %s\n", m.name, output.Printable(b.from))
	}
	if err := l.start(ctx, b); err != nil {
		return err
	}
	result, err := a.request(ctx, l, m, r)
	defer a.printAdvice(m, result)
	if err != nil {
		return err
	}
	host := m.url + result.Socket
	if isFirst {
		if err := a.useSwarm(ctx, l, m, result.Socket); err != nil {
			return err
		}
	}
	n, err := a.awaitReady(ctx, result)
	if err != nil {
		return err
	}
	how := "has joined as"
	if result.Known {
		how = "was already"
	} else if isFirst {
		how = "has created the swarm as"
	}
	fmt.Fprintf(a.Out, "%s is Ready: it %s %s %s at %s.\n", m.name, how, n.Spec.Role,
		output.Printable(n.Description.Hostname), output.Printable(n.Status.Addr))
	if n.ManagerStatus == nil {
		if a.role == "manager" {
			fmt.Fprintf(a.Err, "%s: note: it keeps its role: run `meshswarm node promote %s`, and this command again\n",
				m.name, output.Printable(n.ID))
		}
		return nil
	}
	cluster, err := a.swarm.SwarmInspect(ctx)
	if err != nil {
		return err
	}
	return a.RememberManager(host, cluster.ID)
}

// invite writes into a request how to join the swarm, and returns the managers that are reachable.
func (a *adding) invite(ctx context.Context, r *Request) (managers []swarm.Node, err error) {
	cluster, err := a.swarm.SwarmInspect(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := a.swarm.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	r.SwarmID, r.DataPathPort, r.Token = cluster.ID, cluster.DataPathPort, cluster.JoinTokens.Worker
	if a.role == "manager" {
		r.Token = cluster.JoinTokens.Manager
	}
	if r.Token == "" {
		return nil, errors.New("only an admin of the swarm may add nodes")
	}
	for _, n := range nodes {
		status, program := command.ValueOf(n.ManagerStatus), state.ProgramOf(n.Description)
		if status.Reachability != swarm.ReachabilityReachable {
			continue
		}
		if status.Leader && program.Level < level {
			return nil, errors.New("the swarm's version is too old for `node add`: run `meshswarm upgrade` first")
		} else if status.Leader {
			r.Version = program.Version
		}
		managers, r.Managers = append(managers, n), append(r.Managers, status.Addr)
		// A manager in a cloud advertises its private address, and ssh has used its public one.
		_, port, _ := net.SplitHostPort(status.Addr)
		other := net.JoinHostPort(a.through.name, port)
		if a.through.name != "" && !slices.Contains(r.Managers, other) {
			r.Managers = append(r.Managers, other)
		}
	}
	if r.Version == "" {
		return nil, errors.New("the swarm has no leader: `meshswarm status` says why")
	}
	return managers, nil
}

// request has the machine carry a request out, and asks the user for sudo's password if that is needed.
func (a *adding) request(ctx context.Context, l *login, m machine, r Request) (Result, error) {
	for try := 0; ; try++ {
		result, err := l.request(r)
		switch {
		case err != nil:
			return result, err
		case result.Error != "" && (!result.AskPassword || !a.Attended() || try == passwordTries):
			return result, errors.New(result.Error)
		case !result.AskPassword && result.NodeID == "":
			return result, errNoManager
		case !result.AskPassword:
			return result, nil
		}
		if r.Password, err = a.ReadSecret(ctx, "Password for sudo on "+m.name+": "); err != nil {
			return result, err
		}
	}
}

// useSwarm has a manager's login carry the API, and saves its swarm as the current one if there was none.
func (a *adding) useSwarm(ctx context.Context, l *login, m machine, socket string) (err error) {
	address := ""
	if socket != "" {
		address = "unix://" + socket
	}
	fmt.Fprintln(l, address) // ClientOver reports a login that has ended
	if a.swarm, err = a.ClientOver(ctx, l.Login); err != nil || a.HasSwarm() {
		return err
	}
	a.through = m
	name, err := a.SaveContext(m.name, m.url+socket)
	if err == nil {
		fmt.Fprintf(a.Out, "The current swarm is now %s (`meshswarm context ls`).\n", name)
	}
	return err
}

// awaitReady returns when the swarm has the node, and if it is a manager, counts on it.
func (a *adding) awaitReady(ctx context.Context, result Result) (swarm.Node, error) {
	for end := time.Now().Add(readyTimeout); ; {
		n, _, err := a.swarm.NodeInspectWithRaw(ctx, result.NodeID)
		switch {
		case errdefs.IsNotFound(err) && result.Known:
			return n, errors.New("it was removed from the swarm: run `meshswarm leave --force` there, and add it again")
		case err != nil:
		case n.Status.State != swarm.NodeStateReady:
			err = fmt.Errorf("it is %s: `meshswarm doctor` there says why", n.Status.State)
		case n.Spec.Role == swarm.NodeRoleManager &&
			command.ValueOf(n.ManagerStatus).Reachability != swarm.ReachabilityReachable:
			err = fmt.Errorf("the other managers do not reach it: open its control port, or run `meshswarm node "+
				"demote %s`", n.ID)
		default:
			return n, nil
		}
		if time.Now().After(end) || ctxtime.Sleep(ctx, 100*time.Millisecond) != nil {
			return n, fmt.Errorf("it has joined, but is not Ready: %s", a.DescribeError(err))
		}
	}
}

// printAdvice prints what the machine has left to the user.
func (a *adding) printAdvice(m machine, result Result) {
	for _, note := range result.Notes {
		fmt.Fprintf(a.Err, "%s: note: %s\n", m.name, output.Printable(output.OneLine(note)))
	}
	for _, step := range result.ForRoot {
		fmt.Fprintf(a.Err, "%s: for %s, add --sudo, or run there:\n    %s\n", m.name, output.Printable(step.For),
			output.Printable(step.Command))
	}
}
