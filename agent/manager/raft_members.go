package manager

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// joinRaftRequest has the address of the calling manager's control port.
type joinRaftRequest struct {
	Addr string `json:"addr"`
}

// movedManager is a manager's new address, and the one that raft had at that time.
type movedManager struct{ addr, raftAddr string }

// noteAddr records the address of a manager.
func (c *Cluster) noteAddr(id, addr string) {
	agreed, _ := c.raftAddr(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.moved == nil {
		c.moved = map[string]movedManager{}
	}
	c.moved[id] = movedManager{addr, agreed}
}

// locate returns the address from which a manager last asked to join raft, or "". It forgets that address once raft's
// configuration has changed the manager's address.
func (c *Cluster) locate(id string) string {
	agreed, _ := c.raftAddr(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.moved[id]
	if agreed != "" && s.raftAddr != "" && s.raftAddr != agreed {
		delete(c.moved, id)
		return ""
	}
	return s.addr
}

// raftAddr returns a manager's address in raft, and whether it is a member.
func (c *Cluster) raftAddr(id string) (addr string, in bool) {
	o, in := c.raftMember(id)
	return o.Addr, in
}

func (c *Cluster) raftMember(id string) (o state.Member, in bool) {
	for _, o := range c.raft.Members() {
		if o.ID == id {
			return o, true
		}
	}
	return state.Member{}, false
}

func (c *Cluster) serveJoinRaft(w http.ResponseWriter, r *http.Request) {
	peer, _ := rpc.PeerFrom(r.Context())
	var req joinRaftRequest
	if err := rpc.ReadJSON(r, &req); err != nil {
		rpc.WriteError(w, err)
		return
	}
	if a, err := netip.ParseAddrPort(req.Addr); err != nil || a.Port() == 0 {
		rpc.WriteError(w, rpc.ErrBadRequest.With("control address %q: %v", req.Addr, err))
		return
	}
	if c.nodes != nil {
		if err := c.nodes.CheckControlAddr(r.Context(), peer.NodeID, req.Addr); err != nil {
			rpc.WriteError(w, rpc.ErrForbidden.With("%v", err))
			return
		}
	}
	if err := c.admit(r.Context(), peer.NodeID, req.Addr); err != nil {
		rpc.WriteError(w, err)
		return
	}
	rpc.WriteJSON(w, struct{}{})
}

// admit makes a manager a member of raft at its current address. A manager that does not lead records that address: if
// most managers have moved, none can lead before they have found each other.
func (c *Cluster) admit(ctx context.Context, id, addr string) error {
	c.noteAddr(id, addr)
	if !c.raft.IsLeader() {
		_, leader := c.raft.Leader()
		return rpc.NotLeader(leader)
	}
	if err := c.mayJoinRaft(id); err != nil {
		return err
	}
	if err := c.raft.AddManager(ctx, id, addr); err != nil {
		return fmt.Errorf("add manager %s: %w", id, err)
	}
	return c.changeNode(ctx, id, func(n *state.Node) { n.ControlAddr = addr })
}

func (c *Cluster) serveLeaveRaft(w http.ResponseWriter, r *http.Request) {
	peer, _ := rpc.PeerFrom(r.Context())
	if !c.raft.IsLeader() {
		_, leader := c.raft.Leader()
		rpc.WriteError(w, rpc.NotLeader(leader))
		return
	}
	if err := c.raft.RemoveManager(r.Context(), peer.NodeID); err != nil {
		rpc.WriteError(w, fmt.Errorf("remove manager %s: %w", peer.NodeID, err))
		return
	}
	if err := c.changeNode(r.Context(), peer.NodeID, func(n *state.Node) { n.ControlAddr = "" }); err != nil {
		c.log.Warn("remove the address of a manager that left", "node", peer.NodeID, "err", err)
	}
	rpc.WriteJSON(w, struct{}{})
}

// votesAt reports whether o is a voter at addr. If leadership changes during a join, the node stays a non-voter until
// it asks the next leader.
func votesAt(o state.Member, addr string) bool { return o.Voter && o.Addr == addr }

// isVoterAt reports whether this manager is a voter at addr, as far as its raft knows.
func (c *Cluster) isVoterAt(addr string) bool {
	o, in := c.raftMember(c.nodeID)
	return in && votesAt(o, addr)
}

// joinRaft asks the other managers to add this one to raft, until its own raft has it as a voter at addr.
func (c *Cluster) joinRaft(ctx context.Context, client Caller, managers func() []string, addr string) error {
	backoff := ctxtime.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}
	for n := 0; !c.isVoterAt(addr); n++ {
		if c.raft.IsLeader() {
			if err := c.admit(ctx, c.nodeID, addr); err != nil {
				c.log.Warn("change this manager's address in raft", "addr", addr, "err", err)
			}
		} else if err := c.askToJoin(ctx, client, managers(), addr); err != nil {
			c.log.Info("waiting to join raft", "err", err)
		}
		if ctxtime.Sleep(ctx, backoff.Pause(n)) != nil {
			return nil
		}
	}
	return nil
}

// askToJoin sends this manager's address to the managers in turn, until one adds it.
func (c *Cluster) askToJoin(ctx context.Context, client Caller, managers []string, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	// Once only: the next round may have other managers.
	_, err := Client{client, managers}.callOnce(ctx, rpc.PathQuorum, joinRaftRequest{Addr: addr}, nil)
	return err
}

// keepInRaft keeps this manager a voter at addr until ctx ends. It can lose its address in raft: if another manager
// moves to this manager's old address, the leader replaces the old address with a placeholder.
func (c *Cluster) keepInRaft(ctx context.Context, client Caller, managers func() []string, addr string) error {
	for range ctxtime.AlignedTicks(ctx, memberCheckEvery) {
		if o, in := c.raftMember(c.nodeID); !in || votesAt(o, addr) {
			continue
		}
		if err := c.joinRaft(ctx, client, managers, addr); err != nil {
			return err
		}
	}
	return nil
}

// memberCheckEvery is how often a manager checks that raft has it as a voter at its address.
const memberCheckEvery = time.Second

type leaderAnswer struct {
	Addr string `json:"addr"`
}

func (c *Cluster) serveLeader(w http.ResponseWriter, r *http.Request) {
	if !c.raft.IsLeader() {
		_, leader := c.raft.Leader()
		rpc.WriteError(w, rpc.NotLeader(leader))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), leaderPatience)
	defer cancel()
	if err := c.raft.Verify(ctx); err != nil {
		rpc.WriteError(w, rpc.ErrUnavailable.With("it has no majority: %v", err))
		return
	}
	_, addr := c.raft.Leader()
	rpc.WriteJSON(w, leaderAnswer{addr})
}

// mayJoinRaft rejects nodes that are not managers or are being demoted.
func (c *Cluster) mayJoinRaft(id string) error {
	n := c.store.View().Node(id)
	if n == nil {
		return rpc.ErrUnknownNode
	}
	if n.Role != swarm.NodeRoleManager || roleDue(n) {
		return rpc.ErrForbidden.With("node %s is to be a worker", id)
	}
	return nil
}

// LeaveRaft takes the calling manager out of raft.
func (c Client) LeaveRaft(ctx context.Context) error {
	return c.call(ctx, rpc.PathQuorumLeave, struct{}{}, nil)
}

// LeaveRaft takes this manager out of raft, unless it is the only one.
func (c *Cluster) LeaveRaft(ctx context.Context, client Caller) error {
	var others []string
	for _, o := range c.raft.Members() {
		if o.ID != c.nodeID {
			others = append(others, o.Addr)
		}
	}
	if len(others) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := c.StepDown(ctx); err != nil {
		return err
	}
	return Client{client, others}.LeaveRaft(ctx)
}

// StepDown transfers leadership before this manager stops, so that the swarm does not have to wait for an election.
func (c *Cluster) StepDown(ctx context.Context) error {
	if !c.raft.IsLeader() || len(c.raft.Members()) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leadershipTime)
	defer cancel()
	if err := c.raft.TransferLeadership(ctx); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}

// leadershipTime is how long a leader that stops waits for its successor.
const leadershipTime = 2 * time.Second

// leaderPatience is how long each manager may take to answer rpc.PathLeader.
const leaderPatience = 3 * time.Second
