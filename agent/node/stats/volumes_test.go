package stats

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A copy that gets the WAL is as new as its holder's last sign of life, however old its snapshot is.
func TestAgeOfCopyWithWAL(t *testing.T) {
	s := newTestSwarm(t)
	want := func(at time.Time) {
		t.Helper()
		_, rest, _ := strings.Cut(s.metrics(), "\nmeshswarm_volume_copy_timestamp_seconds{")
		line, _, _ := strings.Cut(rest, "\n")
		_, value, _ := strings.Cut(line, "} ")
		if got, _ := strconv.ParseFloat(value, 64); int64(got) != at.Unix() {
			t.Errorf("got %s, want %d", line, at.Unix())
		}
	}
	s.apply(state.Create, &state.VolumeSet{
		ID: "set", Volumes: []string{"data"}, Holder: "a", Keepers: []string{"b"},
		Copies: []state.VolumeCopy{{Node: "b", Snapshot: "1", Taken: time.Unix(1, 0), Following: true}},
	})
	s.clock = time.Unix(1000, 0)
	s.work(0)
	s.step()
	want(s.clock)

	lost := s.clock
	change(s, s.store.View().Node("a"), func(n *state.Node) { n.Status.State, n.Down = swarm.NodeStateDown, lost })
	s.step()
	want(lost)
}
