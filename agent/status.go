package agent

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/facts"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/agent/node/leave"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// readyTimeout is how long a node that resumes waits for a leader. It then reports that it is ready without one,
	// and starts the tasks that are safe to start.
	readyTimeout = 15 * time.Second
	// startTimeout is how long the first start of a new member may take.
	startTimeout = time.Minute
	// subnetsTimeout is how long the first node of a swarm waits for the subnet of the ingress network, for which the
	// address pools may have no room.
	subnetsTimeout = 10 * time.Second
)

// statusReporter describes a member: to the API at any time, and to whoever has started it once it is ready.
type statusReporter struct {
	settings    config.Settings
	member      *member
	identity    *currentIdentity
	assignments *dataplane.Assignments
	facts       *facts.Facts
	dialer      *managerDialer
	session     *leaderSession
	supervisor  *manager.Supervisor
	leaver      *leave.Leaver
}

// get describes the node as a member of its swarm.
func (r *statusReporter) get() control.Status {
	st := control.Status{
		State:       swarm.LocalNodeStateActive,
		NodeID:      r.member.identity.NodeID(),
		NodeAddr:    r.settings.Advertised().Addr().String(),
		Hostname:    r.settings.Name(),
		PublishAddr: r.settings.Publish,
		ListenAddr:  r.settings.Listen.Addr(),
		Manager:     r.identity.isManager(),
		Error:       r.supervisor.Problem(),
		NoLeader:    !r.session.connected.Load(),
		PortErrors:  r.facts.Ports(),
	}
	st.Drained = r.assignments.Get().Nodes[st.NodeID].Drained
	st.WaitsFor = r.leaver.WaitsFor()
	if c := r.supervisor.Cluster(); c != nil {
		st.Raft = c
	}
	if st.NoLeader {
		st.ProxyError = r.dialer.proxyError()
		st.Waiting = r.session.worker.Waiting()
	}
	select {
	case <-r.session.removed:
		st.Error = r.session.why
	default:
	}
	if st.Error != "" {
		st.State = swarm.LocalNodeStateError
	}
	for id, n := range r.assignments.Get().Nodes {
		if n.ControlAddr != "" {
			st.Managers = append(st.Managers, swarm.Peer{NodeID: id, Addr: n.ControlAddr})
		}
	}
	slices.SortFunc(st.Managers, func(x, y swarm.Peer) int { return cmp.Compare(x.NodeID, y.NodeID) })
	return st
}

// cluster returns the swarm as this manager sees it; false if the node is no manager, or has no state yet.
func (r *statusReporter) cluster() (control.Cluster, bool) {
	c := r.supervisor.Cluster()
	if c == nil || c.Store().View().Cluster() == nil {
		return nil, false
	}
	return c, true
}

// overlaps returns the swarm's subnets that collide with routes of this machine. It can only check the subnets that
// this node knows: the mesh, the ingress network, and the networks of its tasks.
func (r *statusReporter) overlaps() []api.Overlap {
	prefixes, _ := hostnet.Prefixes() // facts.Facts logs the same error
	a := r.assignments.Get()
	own := a.Nodes[r.member.identity.NodeID()].Mesh.Addr
	routes := map[netip.Prefix][]control.Router{}
	for _, p := range prefixes {
		routes[p] = []control.Router{{Name: r.settings.Name(), Mesh: own}}
	}
	return control.Overlaps(slices.Collect(maps.Values(a.Networks)), dataplane.MeshSubnet(own), routes)
}

// longestGrace returns the longest grace period of the node's tasks.
func (r *statusReporter) longestGrace() (longest time.Duration) {
	for _, t := range r.assignments.Get().Tasks {
		if !state.Terminal(t.Task.Status.State) {
			longest = max(longest, state.StopGrace(&t.Spec))
		}
	}
	return longest
}

// awaitReady reports the node as ready when it has assignments from the leader, or when a node that resumes has waited
// long enough for a leader.
func (r *statusReporter) awaitReady(ctx context.Context) error {
	limit := startTimeout
	if r.member.resumed {
		limit = readyTimeout
	}
	late := time.NewTimer(limit)
	defer late.Stop()
	problem, alone := "", false
	select {
	case <-ctx.Done():
		return nil
	case <-late.C:
		if !r.member.resumed {
			return fmt.Errorf("no manager accepted this node within %v: can the others, and this machine "+
				"itself, reach it at %s? Check --advertise-addr and --listen-addr",
				limit, r.settings.Advertised())
		}
		r.settings.Logger.Warn("no manager answers yet: continuing with the last assignments")
		alone = true
		r.session.worker.ContinueAlone()
		if f := r.supervisor.Problem(); f != "" {
			problem = "does not manage the swarm: " + f
		} else if f := r.dialer.proxyError(); f != "" {
			problem = "reaches no manager: " + f + ": check HTTPS_PROXY"
		}
	case <-r.assignments.Synced():
	case <-r.session.removed:
		r.reportReady(r.get().Error, false)
		return nil
	}
	if r.member.created {
		awaitSubnets(ctx, r.assignments.Get)
	}
	if r.member.resumed {
		// This start has succeeded, so the next one uses the same flags.
		if err := r.member.keepFlags(func() {}); err != nil {
			r.settings.Logger.Warn("keep the flags for the next start", "err", err)
		}
	}
	r.settings.Logger.Info("node is ready", "node", r.member.identity.NodeID(),
		"addr", r.settings.Advertised().String())
	r.reportReady(problem, alone)
	sandbox.TrimMemory()
	return nil
}

// awaitSubnets waits until the assignments have the ingress network. A new swarm's leader may send the first ones
// before it has allocated that network's subnet, and the report would then miss an overlap.
func awaitSubnets(ctx context.Context, assignments func() state.Assignments) {
	ctx, cancel := context.WithTimeout(ctx, subnetsTimeout)
	defer cancel()
	for {
		for _, n := range assignments().Networks {
			if n.Ingress && len(n.Subnets) > 0 {
				return
			}
		}
		if ctxtime.Sleep(ctx, 10*time.Millisecond) != nil {
			return
		}
	}
}

// reportReady passes the node's state to the caller that asked for the membership.
func (r *statusReporter) reportReady(problem string, alone bool) {
	id, overlaps := r.member.identity, ""
	for _, o := range r.overlaps() {
		overlaps += "WARNING: " + o.Text() + ".\n    " + o.Remedy() + "\n\n"
	}
	waiting := ""
	if alone {
		waiting = api.WaitingText(r.get().Waiting)
	}
	r.settings.Ready(config.Info{
		State:         r.get().State,
		NodeID:        id.NodeID(),
		SwarmID:       id.SwarmID(),
		Manager:       r.identity.isManager(),
		Socket:        r.settings.Socket,
		Problem:       problem,
		Alone:         alone,
		Waiting:       waiting,
		AdvertiseAddr: r.settings.Advertised().String(),
		Created:       r.member.created,
		Overlaps:      overlaps,
		Resumed:       r.member.resumed,
		Drained:       r.get().Drained,
	})
}
