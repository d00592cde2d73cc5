package state

import (
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// KeeperContact is what a keeper, a node with copies of a VolumeSet, knows about the set's holder while that is down.
type KeeperContact struct {
	Node string `json:"Node"`
	// Heard is when the keeper last heard from the holder. After a crash it may be a minute too early.
	Heard time.Time `json:"Heard,omitzero"`
	// Restart identifies the keeper's last start, if that came after Heard. The keeper then cannot know what the holder
	// has written meanwhile. An upgrade is no restart.
	Restart string `json:"Restart,omitempty"`
	// Orderly is set if the keeper has had an orderly stop since Heard.
	Orderly bool `json:"Orderly,omitempty"`
	// Since is when the leader learned of the last change of Restart.
	Since time.Time `json:"Since,omitzero"`
}

// HolderStop is what a holder has told its keepers about its orderly stop, for which there may have been no leader.
type HolderStop struct {
	// Run identifies the holder's process, and Final is the ID of its snapshot with all writes, as in HolderStatus.
	Run   string `json:"Run"`
	Final string `json:"Final,omitempty"`
}

// noteContact replaces a keeper's entry in Contacts, and forgets those of nodes that are no keepers.
func (s *VolumeSet) noteContact(node string, r VolumeSetReport, now time.Time) {
	i := slices.IndexFunc(s.Contacts, func(c KeeperContact) bool { return c.Node == node })
	if i < 0 {
		i = len(s.Contacts)
		s.Contacts = append(s.Contacts, KeeperContact{})
	}
	was := s.Contacts[i]
	s.Contacts[i] = KeeperContact{}
	if c := r.Contact; c != nil {
		next := KeeperContact{Node: node, Heard: c.Heard.UTC(), Restart: reason.Clip(c.Restart, maxReportText)}
		next.Orderly = c.Orderly
		next.Since = was.Since
		if next.Restart != was.Restart {
			next.Since = now
		}
		s.Contacts[i] = next
	}
	s.Contacts = slices.DeleteFunc(s.Contacts,
		func(c KeeperContact) bool { return !slices.Contains(s.Keepers, c.Node) })
	if len(s.Contacts) == 0 {
		s.Contacts = nil
	}
}

// noteStop takes a keeper's word for the holder's stop, unless the holder has run again since.
func (s *VolumeSet) noteStop(node string, stop HolderStop) {
	if stop.Run == "" || stop.Run != s.Status.Run || !slices.Contains(s.Keepers, node) {
		return
	}
	if !s.Status.Stopping || stop.Final != "" { // a writer may have run after a final snapshot from before the stop
		s.Status.Final = reason.Clip(stop.Final, maxReportText)
	}
	s.Status.Stopping = true
}

// AwaitsHolder reports whether a holder that is down is likely to return with writes that no copy has: it was stopped
// before it could send them, or a keeper went down, too.
func (s *VolumeSet) AwaitsHolder() bool {
	if s.Status.Stopping {
		return !slices.ContainsFunc(s.Places(), s.HasFinal)
	}
	return slices.ContainsFunc(s.Contacts, func(c KeeperContact) bool { return c.Restart != "" })
}

// MaxCopyAge returns by how much a copy may predate the holder's loss in an automatic failover. The default grows with
// the actual time between snapshots.
func (s *VolumeSet) MaxCopyAge() time.Duration {
	if s.Policy.FixedMaxAge || !s.Policy.AutoEvery {
		return s.Policy.MaxAge
	}
	return max(s.Policy.MaxAge, defaultMaxAge(s.Policy.Failover, s.Status.Every))
}

func defaultMaxAge(failover, every time.Duration) time.Duration {
	return failover + max(3*every, 15*time.Minute)
}
