package volume

import (
	"context"
	"errors"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Directories knows which paths of the machine had files, and have vanished with their disk (directories.Record).
type Directories interface {
	Vanished(ctx context.Context, concerns func(path string) bool) (string, error)
	GiveUp(ctx context.Context, volume string) (bool, error)
}

// noDirectories is the Directories of a node that records none.
type noDirectories struct{}

func (noDirectories) Vanished(context.Context, func(string) bool) (string, error) { return "", nil }
func (noDirectories) GiveUp(context.Context, string) (bool, error)                { return false, nil }

func (n *Node) directories() Directories {
	if n.cfg.Directories == nil {
		return noDirectories{}
	}
	return n.cfg.Directories
}

// CheckPath returns an error if a path of the machine has vanished, or is in one that has.
func (n *Node) CheckPath(ctx context.Context, path string) error {
	at, err := n.directories().Vanished(ctx, func(at string) bool { return state.IsWithin(path, at) })
	if at == "" || err != nil {
		return err
	}
	return reason.Errorf("%s has vanished, as when its disk is not mounted", reason.Private(at))
}

// checkCapture returns an error if a snapshot of a set would lack the files of a path that has vanished.
func (n *Node) checkCapture(ctx context.Context, v *state.VolumeSet) error {
	if len(v.Paths) == 0 {
		return nil
	}

	at, err := n.directories().Vanished(ctx, func(at string) bool {
		member, _ := v.MemberAt(at)
		return member != ""
	})
	if at == "" || err != nil {
		return err
	}
	return reason.Sprintf("no snapshot is taken of %s", n.describeVanished(at)).Err()
}

// awaitSource returns an error while the source of a bind mount has vanished, or is in a path that has.
func (n *Node) awaitSource(ctx context.Context, source string) error {
	at, err := n.vanishedAround(ctx, source)
	if at == "" || err != nil {
		return err
	}
	return reason.Sprintf("waits for %s", n.describeVanished(at)).As(reason.VolumeVanished).Err()
}

// vanishedAround returns the vanished path that contains a path, or "". One with snapshots counts even if it was
// removed in place.
func (n *Node) vanishedAround(ctx context.Context, path string) (string, error) {
	if s, member := n.snapshotsOf(path); s != nil && n.lacks(ctx, s, member) {
		return s.Paths[member], nil
	}
	return n.directories().Vanished(ctx, func(at string) bool { return state.IsWithin(path, at) })
}

// snapshotsOf returns the set of this node that has snapshots of a path, and the member that contains it; or nil.
func (n *Node) snapshotsOf(path string) (_ *state.VolumeSet, member string) {
	a, _ := n.assignments()
	for _, s := range a.VolumeSets {
		if member, _ := s.MemberAt(path); member != "" && s.Holder == n.cfg.NodeID && s.HasSnapshots() {
			return &s, member
		}
	}
	return nil, ""
}

func (n *Node) lacks(ctx context.Context, s *state.VolumeSet, member string) bool {
	_, err := n.diskOf(s).Describe(ctx, []string{member})
	return errors.Is(err, disk.ErrNoVolume)
}

// describeVanished names a path that has vanished, and what its user can do.
func (n *Node) describeVanished(path string) reason.Message {
	a, _ := n.assignments()
	node := a.Nodes[n.cfg.NodeID].Hostname
	ref := reason.Private(path + "@" + node)

	back := reason.Public("mount its disk")
	if s, _ := n.snapshotsOf(path); s != nil {
		back = reason.Sprintf("mount its disk, continue from a snapshot with `meshswarm volume restore %s`", ref)
	}

	return reason.Sprintf("%s, which had data and has vanished from node %s: %s, or start empty with "+
		"`meshswarm volume rm --force %s`", reason.Private(path), node, back, ref)
}

// GiveUpPath stops waiting for the path with a state.PathVolume, and reports whether tasks had to wait for it. If the
// path has snapshots, the leader also has to end their set.
func (n *Node) GiveUpPath(ctx context.Context, volume string) (bool, error) {
	if hadVanished, err := n.directories().GiveUp(ctx, volume); hadVanished || err != nil {
		return hadVanished, err
	}

	a, _ := n.assignments()
	for _, s := range a.VolumeSets {
		if s.Paths[volume] != "" && s.Holder == n.cfg.NodeID {
			return n.lacks(ctx, &s, volume), nil
		}
	}
	return false, nil
}
