package control

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/state"
)

// giveUpVanishedPath handles `volume rm --force PATH@NODE` for a path that has vanished from a node which answers. Its
// tasks then start empty. Its set ends, so that their snapshots never displace those of the old data. It reports
// whether the request was about such a path.
func (r request) giveUpVanishedPath() (bool, error) {
	volume, node := state.SplitVolumeRef(r.object)
	node = cmp.Or(node, r.FormValue("node"))
	if node == "" || !httputils.BoolValue(r.Request, "force") {
		return false, nil
	}

	n, err := FindNode(r.view, node)
	if err != nil || !n.Answers() || !reportsPath(n, volume) {
		return false, nil // it may name a lost node's set
	}
	s := r.view.VolumeSetOn(n.ID, volume)
	if s != nil && s.Change != nil {
		return false, nil
	}

	remove := state.VolumeRequest{Do: state.VolumesRemove, Name: volume}
	if _, err := r.cluster.Volumes(r.Context(), n.ID, remove); err != nil {
		return false, nil // the node has the path
	}
	if s == nil {
		return true, nil
	}
	return true, r.giveUpSet(s)
}

// reportsPath reports whether a node has reported the path with a state.PathVolume.
func reportsPath(n *state.Node, volume string) bool {
	isTied := func(p state.DataPath) bool {
		return p.Kind == state.PathDirectory && state.PathVolume(p.Path) == volume
	}
	isMounted := func(p state.MachinePath) bool { return state.PathVolume(p.Path) == volume }
	return slices.ContainsFunc(n.Paths, isTied) || slices.ContainsFunc(n.MachinePaths, isMounted)
}
