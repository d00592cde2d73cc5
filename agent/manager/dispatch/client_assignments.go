package dispatch

import (
	"errors"
	"maps"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state"
)

// heldAssignments are the assignments that a Client keeps from one session to the next. They change only by whole
// updates, so a session may break at any point.
type heldAssignments struct {
	set      AssignmentSet
	received assign.Received
	digest   *assign.Digest // kept for all attempts until one is welcomed
}

// partialUpdate has the parts of an update that have arrived.
type partialUpdate struct {
	shares [][]byte
	delta  state.Delta
}

// digest returns the digest for a new session. If there is none, the session starts with a new set.
func (c *Client) digest() *assign.Digest {
	h := &c.held
	if h.digest == nil {
		h.digest = h.received.Digest(c.outbox.acknowledged())
	}
	if h.digest == nil {
		*h = heldAssignments{set: c.cfg.NewSet()}
	}
	return h.digest
}

// apply applies a complete update, and returns all assignments. After an error there is nothing to resume from.
func (h *heldAssignments) apply(u partialUpdate, hashes map[string]uint64) (all state.Assignments, err error) {
	for _, message := range u.shares {
		err = errors.Join(err, h.set.Share(message))
	}
	if err == nil {
		all, err = h.set.Apply(u.delta)
	}
	if err != nil {
		h.received = assign.Received{}
		return state.Assignments{}, err
	}
	h.received.Add(u.delta, hashes)
	return all, nil
}

// sendFirst sends a session's first message, without the digest if that does not fit beside the facts.
func (s *clientSession) sendFirst(m upMessage) error {
	err := s.stream.Send(m)
	if errors.Is(err, rpc.ErrMessageSize) {
		m.Digest = nil
		return s.stream.Send(m)
	}
	return err
}

// apply applies the delta in m, or keeps it if more parts follow. After a gap it ignores all deltas until the next full
// one, which it requests once.
func (s *clientSession) apply(m downMessage) {
	d, update := *m.Delta, s.partial
	s.partial = partialUpdate{}
	switch {
	case d.Full:
		update.delta, s.resyncing = state.Delta{}, false
	case s.resyncing:
		return
	case d.Seq != s.seq+1:
		s.resync("assignments have a gap", "have", s.seq, "got", d.Seq)
		return
	}
	update.delta, s.seq = join(update.delta, d), d.Seq
	if m.More {
		s.partial = update
		return
	}
	all, err := s.held.apply(update, m.Hashes)
	if err != nil {
		s.resync("assignments do not fit together", "err", err)
		return
	}
	if update.delta.Full || len(update.delta.Remove.Tasks) > 0 {
		s.outbox.keepOnly(all.Tasks)
	}
	if !s.assigned {
		s.assigned = true
		s.outbox.repeatLost(update.delta.Set.Tasks)
		s.lowWater.rewind(d.Index)
	}
	s.latest.put(all, d.Index)
}

// resync requests all assignments again.
func (s *clientSession) resync(why string, args ...any) {
	s.log.Warn(why, append(args, "addr", s.addr)...)
	s.resyncing = true
	s.enqueue(upMessage{Resync: true})
}

// join merges two parts of one update, which never share a key. It may change a.
func join(a, b state.Delta) state.Delta {
	if a.Index == 0 {
		return b
	}
	a.Shares += b.Shares
	a.Forget = append(a.Forget, b.Forget...)
	a.Set = state.Assignments{
		Tasks:     joinMap(a.Set.Tasks, b.Set.Tasks),
		Networks:  joinMap(a.Set.Networks, b.Set.Networks),
		Services:  joinMap(a.Set.Services, b.Set.Services),
		Endpoints: joinMap(a.Set.Endpoints, b.Set.Endpoints),
		Nodes:     joinMap(a.Set.Nodes, b.Set.Nodes),

		VolumeSets: joinMap(a.Set.VolumeSets, b.Set.VolumeSets),
	}
	a.Remove = state.Removals{
		Tasks:     append(a.Remove.Tasks, b.Remove.Tasks...),
		Networks:  append(a.Remove.Networks, b.Remove.Networks...),
		Services:  append(a.Remove.Services, b.Remove.Services...),
		Endpoints: append(a.Remove.Endpoints, b.Remove.Endpoints...),
		Nodes:     append(a.Remove.Nodes, b.Remove.Nodes...),

		VolumeSets: append(a.Remove.VolumeSets, b.Remove.VolumeSets...),
	}
	return a
}

func joinMap[V any](a, b map[string]V) map[string]V {
	if a == nil {
		return b
	}
	maps.Copy(a, b)
	return a
}
