package health

import (
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// DataOfNode is DataOn and PathsOn together. For a node that is down it suggests neither a drain nor a move, because
// both read from that node.
func DataOfNode(n *swarm.Node, stats api.Stats) (out []string) {
	if n.Status.State != swarm.NodeStateDown {
		paths := slices.DeleteFunc(slices.Clone(stats.Paths), func(p state.NodePath) bool { // DataOn has those
			return slices.ContainsFunc(stats.VolumeSets,
				func(s *state.VolumeSet) bool { return !s.Unnamed && slices.Contains(s.Volumes, p.Volume) })
		})
		return append(DataOn(n.ID, stats.Volumes, stats.VolumeSets...), PathsOn(n.ID, paths)...)
	}
	var copied []string
	for _, s := range stats.VolumeSets {
		if s.Holder == n.ID && len(s.Volumes) > 0 && hasCopy(s) {
			copied = append(copied, s.Volumes...)
			out = append(out, OneLine(fmt.Sprintf("volume %s has copies: `meshswarm volume restore %s` restores it "+
				"from the last one", s.Name(), s.Ref())))
		}
	}
	out = append(out, unreplicatedOn(n.ID, stats.Volumes, copied, func(string) string {
		return "tasks will wait until the machine returns, or you restore the volume from a backup"
	})...)
	for _, p := range stats.Paths {
		switch {
		case p.NodeID != n.ID || slices.Contains(copied, p.Volume):
		case p.Kind == state.PathKept:
			out = append(out, OneLine(fmt.Sprintf("volume %s holds the files of %s in %s, and exists only on this node",
				p.Volume, p.Service, p.Path)))
		default:
			out = append(out, PathsOn(n.ID, []state.NodePath{p})...)
		}
	}
	return out
}
