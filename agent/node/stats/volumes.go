package stats

import (
	"io"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

var volumeMetrics = []metric[*state.VolumeSet]{
	{"size_bytes", "Size of the volumes at their last snapshot.",
		func(s *state.VolumeSet) float64 { return float64(s.Status.Size) }},
	{"pause_seconds", "How long the last snapshot paused the writers.",
		func(s *state.VolumeSet) float64 { return s.Status.Pause.Seconds() }},
	{"interval_seconds", "The time between two snapshots, 0 if none are taken.",
		func(s *state.VolumeSet) float64 { return max(s.Policy.Every, s.Status.Every).Seconds() }},
	{"snapshot_failing", "1 while snapshots fail, or are given up over their pause.",
		func(s *state.VolumeSet) float64 { return one(s.Status.Err != "") }},
	{"copies_desired", "Copies that other nodes should keep.",
		func(s *state.VolumeSet) float64 { return float64(s.Policy.Copies) }},
	{"fenced", "1 while the holder has no lease.", func(s *state.VolumeSet) float64 { return one(s.Status.Fenced) }},
	{"epoch", "Rises with each move and failover.", func(s *state.VolumeSet) float64 { return float64(s.Epoch) }},
	{"forks", "Volumes that former holders have kept.",
		func(s *state.VolumeSet) float64 { return float64(len(s.Forks)) }},
}

var copyMetrics = []metric[state.VolumeCopy]{
	{"timestamp_seconds", "When the copy's snapshot was taken or its last WAL was read, 0 for none.",
		func(c state.VolumeCopy) float64 { return float64(max(c.UpTo(time.Time{}).Unix(), 0)) }},
	{"sent_bytes", "Bytes that were sent for it.", func(c state.VolumeCopy) float64 { return float64(c.Sent) }},
	{"failing", "1 while newer snapshots do not arrive.", func(c state.VolumeCopy) float64 { return one(c.Err != "") }},
}

// writeVolumes writes nothing in a swarm without volume sets.
func (s *snapshot) writeVolumes(w io.Writer) {
	name := func(id string) string {
		if n := s.view.Node(id); n != nil {
			return n.Name()
		}
		return id
	}
	var sets []series[*state.VolumeSet]
	var copies []series[state.VolumeCopy]
	for _, set := range s.view.VolumeSets() {
		if len(set.Volumes) == 0 {
			continue
		}
		volumes := strings.Join(set.Volumes, ",")
		sets = append(sets, series[*state.VolumeSet]{labels("volume", volumes, "node", name(set.Holder)), set})
		for _, id := range set.Places() {
			text := labels("volume", volumes, "node", name(id), "node_id", id)
			if set.InPlace { // several nodes have such a set, and each sends it to the same place
				text = labels("volume", volumes+"@"+name(set.Holder), "node", name(id), "node_id", id)
			}
			c := set.ConfirmedCopy(id)
			c.WAL = c.UpTo(s.lastHeard(set.Holder))
			copies = append(copies, series[state.VolumeCopy]{text, c})
		}
	}
	if len(sets) > 0 {
		write(w, "volume", volumeMetrics, sets)
		write(w, "volume_copy", copyMetrics, copies)
	}
}

// lastHeard returns until when a node is known to have run. It is zero for a node that was removed.
func (s *snapshot) lastHeard(id string) time.Time {
	switch n := s.view.Node(id); {
	case n.Answers():
		return s.time
	case n != nil:
		return n.Down
	}
	return time.Time{}
}
