package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// VolumeSetReport is what a node tells the leader about a set. It may be repeated. The leader ignores a report of
// another epoch, and the parts that are not this node's to report.
type VolumeSetReport struct {
	Set   string `json:"Set"`
	Epoch uint64 `json:"Epoch"`
	// Later is the epoch of the node's newest snapshot, if the set is Recovered and that is above Epoch.
	Later uint64 `json:"Later,omitempty"`
	// Status is sent by the holder, with the Terms that it obeys from now on, also after a restart. A new holder sends
	// it as soon as tasks can use the volumes, and never before.
	Status *HolderStatus `json:"Status,omitempty"`
	Terms  uint64        `json:"Terms,omitempty"`
	// Copies are the copies that the holder has made or tried to make. A keeper reports only its own. An entry without
	// a Snapshot only sets Err.
	Copies []VolumeCopy `json:"Copies,omitempty"`
	// StoreLosses is above the set's if the holder has found that the off-site store has lost something.
	StoreLosses uint64 `json:"StoreLosses,omitempty"`
	// Contact and Stop are sent by a keeper while the holder is down. The leader sets Node and Since.
	Contact *KeeperContact `json:"Contact,omitempty"`
	Stop    HolderStop     `json:"Stop,omitzero"`
	// Answers are the holder's answers to VolumeSet.Requests.
	Answers []SnapshotAnswer `json:"Answers,omitempty"`
	// Change is sent by the holder or the target. Only the target can say that the last phase is done.
	Change *ChangeReport `json:"Change,omitempty"`
	// GaveUp is sent by a former holder that no longer has the volumes, with the names of its Forks. FormerErr is why
	// it still has them.
	GaveUp    bool     `json:"GaveUp,omitempty"`
	Forks     []string `json:"Forks,omitempty"`
	FormerErr string   `json:"FormerErr,omitempty"`
	// Deleted is sent by a retired node that no longer has snapshots.
	Deleted bool `json:"Deleted,omitempty"`
	// Fault is the node's entry in VolumeSet.Faults, or "" for none.
	Fault string `json:"Fault,omitempty"`
	// Reasons belongs to the report's texts.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// ChangeReport is the progress of a HolderChange in a phase. Its fields are documented in HolderChange. An Err ends the
// change.
type ChangeReport struct {
	ID       string      `json:"ID"`
	Phase    ChangePhase `json:"Phase"`
	Done     bool        `json:"Done,omitempty"`
	Snapshot string      `json:"Snapshot,omitempty"`
	Taken    time.Time   `json:"Taken,omitzero"`
	Epoch    uint64      `json:"Epoch,omitempty"`
	Bytes    int64       `json:"Bytes,omitempty"`
	Total    int64       `json:"Total,omitempty"`
	Err      string      `json:"Err,omitempty"`

	LeaseEnds time.Time `json:"LeaseEnds,omitzero"`
}

// Limits of what a node can put into a VolumeSet.
const (
	maxReportText  = 512
	maxReportTable = 16 << 10
	maxEpoch       = 1 << 48
	maxForks       = 64
)

// WithReport returns a copy of the set with a node's report applied. It ignores the parts that are not that node's to
// report.
func (s *VolumeSet) WithReport(node string, r VolumeSetReport, now time.Time) *VolumeSet {
	s = s.Clone()
	if r.Epoch != s.Epoch {
		return s
	}
	byHolder := node == s.Holder
	later := min(r.Later, maxEpoch)
	if s.Recovered && byHolder {
		s.Epoch = max(s.Epoch, later) // it has taken part in what the store has forgotten
	} else if s.Recovered && slices.Contains(s.Keepers, node) {
		s.Later = max(s.Later, later)
	}
	if r.Status != nil && byHolder {
		s.noteStatus(*r.Status, r.Terms)
	}
	for _, c := range r.Copies {
		if s.mayReportCopy(node, c.Node) {
			s.noteCopy(c, byHolder, now)
		}
	}
	s.noteContact(node, r, now)
	s.noteStop(node, r.Stop)
	for _, a := range r.Answers {
		i := slices.IndexFunc(s.Requests, func(q SnapshotRequest) bool { return q.ID == a.ID && q.Pending() })
		if i >= 0 && byHolder {
			a.Snapshot = reason.Clip(a.Snapshot, maxReportText)
			a.Taken = a.Taken.UTC()
			a.Err = reason.Clip(a.Err, maxReportText)
			s.Requests[i].SnapshotAnswer = a
		}
	}
	if r.Change != nil && s.Change != nil {
		s.Change.note(node, *r.Change)
	}
	if f := s.FormerOn(node); f != nil && r.GaveUp {
		for _, name := range r.Forks[:min(len(r.Forks), len(f.Volumes))] {
			fork := Fork{node, reason.Clip(name, maxReportText), now}
			s.Forks = append(s.Forks[max(0, len(s.Forks)+1-maxForks):], fork)
		}
		s.Former = slices.DeleteFunc(s.Former, func(f FormerHolder) bool { return f.Node == node })
	} else if f != nil {
		f.Err = reason.Clip(r.FormerErr, maxReportText)
	}
	if r.Deleted {
		s.Retired = slices.DeleteFunc(s.Retired, func(id string) bool { return id == node })
	}
	s.noteFault(NodeFault{node, reason.Clip(r.Fault, maxReportText)})
	var messages []reason.Message
	if slices.Contains(s.Nodes(), node) {
		messages = r.clippedMessages()
	}
	s.SetReasons(messages...)
	return s
}

// noteStatus records the holder's status, and the terms that it obeys.
func (s *VolumeSet) noteStatus(st HolderStatus, terms uint64) {
	st.Served = cmp.Or(st.Served.UTC(), s.Status.Served)
	for _, text := range []*string{&st.Run, &st.Err, &st.Final, &st.WAL, &st.NoWAL} {
		*text = reason.Clip(*text, maxReportText)
	}
	s.Status = st
	s.Arriving = false
	if terms == s.Terms {
		s.Obeyed = Lease{Wait: s.Policy.Failover, Keepers: slices.Clone(s.Keepers)}
	}
}

// mayReportCopy reports whether a node may report the copy in a place: the holder any of the set's, a keeper its own.
func (s *VolumeSet) mayReportCopy(node, place string) bool {
	onKeeper := slices.Contains(s.Keepers, place)
	if node == s.Holder {
		return onKeeper || place == node || place == OffSite
	}
	return onKeeper && place == node
}

// noteFault replaces a node's fault, and forgets those of nodes that have left the set.
func (s *VolumeSet) noteFault(f NodeFault) {
	if i := slices.IndexFunc(s.Faults, func(o NodeFault) bool { return o.Node == f.Node }); i >= 0 {
		s.Faults[i] = f
	} else {
		s.Faults = append(s.Faults, f)
	}
	nodes := s.Nodes()
	s.Faults = slices.DeleteFunc(s.Faults,
		func(f NodeFault) bool { return f.Err == "" || !slices.Contains(nodes, f.Node) })
	if len(s.Faults) == 0 {
		s.Faults = nil
	}
}

// noteCopy records a copy. A keeper's report may have been overtaken by the holder's, so it only adds newer snapshots.
// The holder's may have been overtaken by the keeper's. That matters for the final snapshot, with which the holder's
// work can end before it reports again.
func (s *VolumeSet) noteCopy(c VolumeCopy, byHolder bool, now time.Time) {
	next := s.Copy(c.Node)
	isOvertaken := s.HasFinal(c.Node) && c.Taken.Before(next.Taken)
	if c.Snapshot != "" && ((byHolder && !isOvertaken) || c.Taken.After(next.Taken)) {
		next.Snapshot = reason.Clip(c.Snapshot, maxReportText)
		next.SameAs = reason.Clip(c.SameAs, maxReportText)
		next.Taken = c.Taken.UTC()
		next.Sent = c.Sent
		next.StoreLosses = min(c.StoreLosses, s.StoreLosses)
	}
	if byHolder {
		next.Following, next.WAL = c.Following, c.WAL.UTC()
		next.Gaps, next.GapFrom, next.GapTo = c.Gaps, c.GapFrom.UTC(), c.GapTo.UTC()
		next.Err = reason.Clip(c.Err, maxReportText)
		if next.Err == "" {
			next.Failing = time.Time{}
		} else if next.Failing.IsZero() {
			next.Failing = now
		}
	} else {
		next.Stored = max(c.Stored, 0)
	}
	if i := slices.IndexFunc(s.Copies, func(o VolumeCopy) bool { return o.Node == c.Node }); i >= 0 {
		s.Copies[i] = next
	} else {
		s.Copies = append(s.Copies, next)
	}
}

// note records the progress of a change. The holder cannot report on its own failover.
func (c *HolderChange) note(node string, r ChangeReport) {
	isSender := node == c.From && c.Kind == ChangeMove
	takesPart := node == c.To || isSender
	if r.ID != c.ID || c.Err != "" || !takesPart {
		return
	}
	c.Err = reason.Clip(r.Err, maxReportText)
	if r.Phase != c.Phase || c.Done {
		return
	}
	if r.Bytes > 0 || r.Total > 0 {
		c.Bytes, c.Total = r.Bytes, r.Total
	}
	switch c.Phase {
	case PhaseCopying:
		c.Done = r.Done
	case PhaseFinishing:
		c.Done = r.Done && node == c.To
	case PhaseRestoring:
		c.Done, c.LeaseEnds = r.Done, r.LeaseEnds.UTC()
		if c.Done {
			c.Snapshot = reason.Clip(r.Snapshot, maxReportText)
			c.Taken = r.Taken.UTC()
			c.Epoch = min(r.Epoch, maxEpoch)
		}
	}
}
