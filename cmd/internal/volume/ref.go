package volume

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// refUsage explains the argument of the commands that work with snapshots.
const refUsage = "VOLUME may also be a backed-up path of a machine. If several nodes each have their own, write " +
	"VOLUME@NODE."

// ref is an argument that names a volume or a path of a machine, and perhaps its node.
type ref struct {
	// volume is the name in sets and snapshots. For a path, that is its state.PathVolume.
	volume string
	path   string
	node   string
}

// parseRef reads VOLUME or PATH, each with an optional @NODE. node is the value of a flag that says the same, or "".
func parseRef(arg, node string) (r ref, err error) {
	r.volume, r.node = state.SplitVolumeRef(arg)

	switch {
	case r.node == "":
		r.node = node
	case node != "" && node != r.node:
		return r, fmt.Errorf("%s and --node %s name different nodes: leave one out", arg, node)
	}

	if isPath(r.volume) {
		r.path, err = machinePath(r.volume)
		r.volume = state.PathVolume(r.path)
	}
	return r, err
}

// isPath reports whether an argument is a path. No volume's name begins like one.
func isPath(arg string) bool { return strings.HasPrefix(arg, "/") || strings.HasPrefix(arg, ".") }

// machinePath returns a clean, absolute path. A relative one is right only on the node itself.
func machinePath(arg string) (string, error) {
	if path.IsAbs(arg) {
		return path.Clean(arg), nil
	}

	abs, err := filepath.Abs(arg)
	return filepath.ToSlash(abs), err
}

// String returns the form that managers understand.
func (r ref) String() string {
	if r.node == "" {
		return r.volume
	}
	return r.volume + "@" + r.node
}

// explain returns err with the path in place of the name that stands for it.
func (r ref) explain(err error) error {
	if err == nil || r.path == "" {
		return err
	}
	return reworded{err, strings.NewReplacer("volume "+r.volume, r.path, r.volume, r.path).Replace(err.Error())}
}

type reworded struct {
	error
	text string
}

func (e reworded) Error() string { return e.text }
func (e reworded) Unwrap() error { return e.error }

// withRef calls do with the manager's form of an argument.
func withRef(arg, node string, do func(name string) error) error {
	r, err := parseRef(arg, node)
	if err != nil {
		return err
	}
	return r.explain(do(r.String()))
}

// volumeOf returns VOLUME of VOLUME[@NODE].
func volumeOf(name string) string {
	volume, _ := state.SplitVolumeRef(name)
	return volume
}

// ofNode returns the snapshots of the sets that a node has held last, or else of those that it has ever held. node is
// a name or an ID. The snapshots of each set must be in their order, the newest first.
func ofNode(all []api.Snapshot, node string) []api.Snapshot {
	last, ever := map[string]bool{}, map[string]bool{}
	for _, s := range all {
		isItsOwn := s.Node == node || s.Set == node || (len(s.Nodes) > 0 && s.Nodes[0] == node)
		if _, isSeen := last[s.Set]; !isSeen {
			last[s.Set] = isItsOwn
		}
		ever[s.Set] = ever[s.Set] || isItsOwn
	}

	for _, sets := range []map[string]bool{last, ever} {
		found := slices.DeleteFunc(slices.Clone(all), func(s api.Snapshot) bool { return !sets[s.Set] })
		if len(found) > 0 {
			return found
		}
	}
	return nil
}

// holdersOf returns the names of the nodes that have taken the newest snapshot of each set.
func holdersOf(all []api.Snapshot) (nodes []string) {
	seen := map[string]bool{}
	for _, s := range all {
		if !seen[s.Set] {
			nodes = append(nodes, s.Node)
		}
		seen[s.Set] = true
	}

	slices.Sort(nodes)
	return slices.Compact(nodes)
}
