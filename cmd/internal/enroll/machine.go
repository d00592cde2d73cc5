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

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// readyTimeout is how long a node that has joined may take to become Ready.
	readyTimeout = time.Minute
	pollEvery    = 100 * time.Millisecond
	// passwordTries is how often the user is asked for sudo's password, as by sudo itself.
	passwordTries = 3
)

// errNoManager means that the machine through which the swarm was reached is no longer a manager, and was not changed.
var errNoManager = errors.New("it is not a manager")

// add makes a machine a node. If there is no client for the swarm yet, this machine's login stays open to carry one.
func (a *adding) add(ctx context.Context, m machine) (err error) {
	r, isFirst := Request{Up: a.up, Sudo: a.sudo, WantSurvey: true}, a.swarm == nil
	var in invitation
	if isFirst {
		c, _ := command.ReadContext(a.ContextName()) // there may be none
		r.OnlyManager, r.SwarmID = a.HasSwarm(), c.Metadata.SwarmID
	} else if in, err = a.invite(ctx, &r); err != nil {
		return err
	}
	l, err := logIn(ctx, m.url, a.key, addScript)
	if err != nil {
		return err
	}
	defer func() {
		if !isFirst || a.swarm == nil {
			l.close()
		}
	}()
	b := executable{sum: l.installed}
	if r.OnlyManager && l.installed == "" {
		return errNoManager
	} else if !r.OnlyManager {
		if b, err = a.chooseBinary(ctx, l, r.Version, in.managers); err != nil {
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
	if err == nil && result.Survey != nil && !isFirst {
		if err = a.place(ctx, m, in, *result.Survey, &r); err == nil {
			r.WantSurvey = false
			result, err = a.request(ctx, l, m, r)
		}
	}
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
	if err := command.RememberLogin(n.ID, m.url); err != nil {
		return err
	}
	a.printOutcome(m, n, result, isFirst)
	a.ready = append(a.ready, readyMachine{m, n})
	if n.ManagerStatus == nil {
		return nil
	}
	cluster, err := a.swarm.SwarmInspect(ctx)
	if err != nil {
		return err
	}
	return a.RememberManager(host, cluster.ID)
}

// printOutcome says what a machine has become.
func (a *adding) printOutcome(m machine, n swarm.Node, result Result, isFirst bool) {
	is, how := "is Ready", "has joined as"
	if isDrained(n) {
		is = "is up without tasks"
	}
	if result.NoBoot != "" {
		is += " until its next reboot"
		a.warnings = append(a.warnings, fmt.Sprintf("WARNING: %s will not start its node after a reboot: %s.", m.name,
			output.Printable(output.OneLine(result.NoBoot))))
	}
	switch {
	case result.Known && result.Restarted:
		how = "has restarted with other flags as"
	case result.Known:
		how = "was already"
	case isFirst:
		how = "has created the swarm as"
	}
	fmt.Fprintf(a.Out, "%s %s: it %s %s %s at %s.\n", m.name, is, how, n.Spec.Role,
		output.Printable(n.Description.Hostname), output.Printable(n.Status.Addr))
	if n.ManagerStatus == nil && a.role == "manager" {
		a.note(m, "it keeps its role: run `meshswarm node promote %s`, and this command again", n.ID)
	}
	if !isDrained(n) && a.availability == string(swarm.NodeAvailabilityDrain) {
		a.note(m, "it keeps its tasks: run `meshswarm node update --availability drain %s`", n.ID)
	}
}

// invite adds to a request what a machine needs to join: the token, the version and the managers' addresses.
func (a *adding) invite(ctx context.Context, r *Request) (in invitation, err error) {
	cluster, err := a.swarm.SwarmInspect(ctx)
	if err != nil {
		return in, err
	}
	if in.nodes, err = a.swarm.NodeList(ctx, swarm.NodeListOptions{}); err != nil {
		return in, err
	}
	services, err := a.swarm.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return in, err
	}
	r.SwarmID, r.DataPathPort, r.LowestPort = cluster.ID, cluster.DataPathPort, lowestPort(services)
	r.Token = cluster.JoinTokens.Worker
	if a.role == "manager" {
		r.Token = cluster.JoinTokens.Manager
	}
	if r.Token == "" {
		return in, errors.New("only an admin of the swarm may add nodes")
	}
	for _, n := range in.nodes {
		status := pointer.Value(n.ManagerStatus)
		if status.Reachability != swarm.ReachabilityReachable {
			continue
		}
		if status.Leader {
			program := state.ProgramOf(n.Description)
			if program.Level < state.Oldest {
				return in, api.ErrOldSwarm
			}
			r.Version = program.Version
		}
		in.managers = append(in.managers, n)
		r.Managers = append(r.Managers, status.Addr)
	}
	if r.Version == "" {
		return in, errors.New("the swarm has no leader: `meshswarm status` says why")
	}
	// A manager in a cloud advertises its private address, and ssh uses its public one.
	in.overSSH = map[string]machine{}
	for _, host := range a.SSHHosts() {
		m := machineAt(host)
		name := m.name
		if at := command.ResolveSSH(ctx, host); at.Addr().IsLoopback() { // a tunnel
			continue
		} else if at.IsValid() {
			name = at.Addr().String()
		}
		for _, n := range in.managers {
			_, port, _ := net.SplitHostPort(n.ManagerStatus.Addr)
			addr := net.JoinHostPort(name, port)
			in.overSSH[addr] = m
			if !slices.Contains(r.Managers, addr) {
				r.Managers = append(r.Managers, addr)
				r.Fallbacks = append(r.Fallbacks, addr)
			}
		}
	}
	return in, nil
}

// lowestPort returns the lowest port that a service publishes, or 0.
func lowestPort(services []swarm.Service) (lowest uint32) {
	for _, s := range services {
		for _, p := range s.Endpoint.Ports {
			if p.PublishedPort != 0 && (lowest == 0 || p.PublishedPort < lowest) {
				lowest = p.PublishedPort
			}
		}
	}
	return lowest
}

// request sends a request to the machine, and asks the user for sudo's password if that is needed.
func (a *adding) request(ctx context.Context, l *login, m machine, r Request) (Result, error) {
	for try := 0; ; try++ {
		result, err := l.request(r, func(step string) { a.note(m, "running: %s", step) })
		switch {
		case err != nil:
			return result, err
		case result.Error != "" && (!result.AskPassword || !a.mayAskPassword(try)):
			return result, errors.New(result.Error)
		case result.Final() && result.NodeID == "":
			return result, errNoManager
		case !result.AskPassword:
			return result, nil
		}
		if r.Password, err = a.ReadSecret(ctx, "Password for sudo on "+m.name+": "); err != nil {
			return result, err
		}
	}
}

// mayAskPassword reports whether the user can be asked for sudo's password, after a number of tries.
func (a *adding) mayAskPassword(tries int) bool { return a.Attended() && tries != passwordTries }

// useSwarm turns a manager's login into the client for the swarm, and saves the swarm as the current one if there was
// none.
func (a *adding) useSwarm(ctx context.Context, l *login, m machine, socket string) (err error) {
	address := ""
	if socket != "" {
		address = "unix://" + socket
	}
	fmt.Fprintln(l, address) // ClientOver reports a login that has ended
	if a.swarm, err = a.ClientOver(ctx, l.Login); err != nil || a.HasSwarm() {
		return err
	}
	name, err := a.SaveContext(m.name, m.url+socket)
	if err == nil {
		fmt.Fprintf(a.Out, "The current swarm is now %s (`meshswarm context ls`).\n", name)
	}
	return err
}

func isDrained(n swarm.Node) bool { return n.Spec.Availability == swarm.NodeAvailabilityDrain }

// awaitReady waits until the node is Ready, and a manager until the other managers reach it. A drained node need not be
// able to run tasks.
func (a *adding) awaitReady(ctx context.Context, result Result) (swarm.Node, error) {
	for end := time.Now().Add(readyTimeout); ; {
		n, _, err := a.swarm.NodeInspectWithRaw(ctx, result.NodeID)
		switch {
		case errdefs.IsNotFound(err) && result.Known:
			return n, errors.New("it was removed from the swarm: run `meshswarm leave --force` there, and add it again")
		case err != nil:
		case n.Status.State != swarm.NodeStateReady && !(isDrained(n) && n.Status.State == swarm.NodeStateDisconnected):
			err = fmt.Errorf("it is %s: `meshswarm doctor` there says why", n.Status.State)
		case n.Spec.Role == swarm.NodeRoleManager &&
			pointer.Value(n.ManagerStatus).Reachability != swarm.ReachabilityReachable:
			err = fmt.Errorf("the other managers cannot reach it at %s: open its control port there, run this "+
				"command with another --advertise-addr, or run `meshswarm node demote %s`", n.Status.Addr, n.ID)
		default:
			return n, nil
		}
		if time.Now().After(end) || ctxtime.Sleep(ctx, pollEvery) != nil {
			return n, fmt.Errorf("it has joined, but is not Ready: %s", a.DescribeError(err))
		}
	}
}

func (a *adding) note(m machine, format string, args ...any) {
	fmt.Fprintf(a.Err, "%s: note: %s\n", m.name, output.Printable(output.OneLine(fmt.Sprintf(format, args...))))
}

// printAdvice prints the machine's notes, and the steps that still need root.
func (a *adding) printAdvice(m machine, result Result) {
	for _, line := range result.Runtime {
		fmt.Fprintf(a.Err, "%s: %s\n", m.name, output.Printable(line))
	}
	for _, note := range result.Notes {
		a.note(m, "%s", note)
	}
	for _, step := range result.ForRoot {
		fmt.Fprintf(a.Err, "%s: for %s, add --sudo, or run there:\n    %s\n", m.name, output.Printable(step.For),
			output.Printable(step.Command))
	}
}
