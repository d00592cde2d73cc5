package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

var errPathInPlace = errors.New("the swarm never overwrites a path of a machine: restore into another directory with " +
	"--as /DIR, or move the path away and leave out --in-place")

// resolve returns the name under which the manager knows what is to be restored. If several nodes each have their own,
// --node also chooses the one that a node of its name has had.
func (o *restoreOptions) resolve(ctx context.Context, node *client.Client, r ref) string {
	if r.node != "" || o.on == "" {
		return r.String()
	}

	own := r.volume + "@" + o.on
	if set, err := api.New(node).VolumeSet(ctx, own); err != nil || !set.InPlace {
		return r.volume
	}
	return own
}

// holderIsLost reports whether a set's node is down or removed.
func holderIsLost(ctx context.Context, node *client.Client, s *state.VolumeSet) (bool, error) {
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	return api.NodeState(s.Holder, nodes) == swarm.NodeStateDown, err
}

// isOnLiveNode reports whether the swarm backs up a path on a node that is not lost. Its set then stays where it is,
// and the command sends the files.
func isOnLiveNode(ctx context.Context, node *client.Client, name string) bool {
	set, err := api.New(node).VolumeSet(ctx, name)
	if err != nil || len(set.Paths) == 0 || set.Change != nil {
		return false
	}

	isLost, err := holderIsLost(ctx, node, &set)
	return err == nil && !isLost
}

// intoDirectory sends a snapshot's volume into a directory of a node's machine, which has to be missing or empty. set
// is the snapshot's, or nil if the swarm does not know it.
func (o *restoreOptions) intoDirectory(
	ctx context.Context, p *command.Program, node *client.Client, from *chosen, set *state.VolumeSet,
) error {
	own := api.New(node)
	if _, err := own.Level(ctx); err != nil {
		return err
	}

	dir, err := o.directory(from)
	if err != nil {
		return err
	}
	on, err := o.nodeForDirectory(ctx, node, set)
	if err != nil {
		return err
	}

	if set != nil {
		if err := own.SpareSnapshot(ctx, api.ExactRef(set), from.ID); err != nil {
			return err
		}
	}

	importTo := own.ImportPath
	if o.as == "" && from.member().Labels[snapshot.LabelFile] != "" { // with --as, it arrives in the directory
		importTo = own.ImportFile
	}
	imported, err := importTo(ctx, on, from.volume, dir,
		func(sink snapshot.Sink) error { return from.send(ctx, p, o.quiet, from.volume, sink) })
	if err != nil {
		return err
	}

	if imported.Warning != "" {
		fmt.Fprintln(p.Err, "WARNING: "+imported.Warning)
	}
	fmt.Fprintf(p.Out, "%s is restored on %s\n", dir, nodeNames(ctx, node)(on))
	return nil
}

// directory returns the one of --as, or else the path that the snapshot was taken of.
func (o *restoreOptions) directory(from *chosen) (string, error) {
	if o.as != "" {
		return machinePath(o.as)
	}

	return from.member().Labels[snapshot.LabelPath], nil
}

// nodeForDirectory returns the node of --node, or else the set's holder, or else the one that receives the command.
func (o *restoreOptions) nodeForDirectory(
	ctx context.Context, node *client.Client, set *state.VolumeSet,
) (string, error) {
	if o.on != "" {
		return o.on, nil
	}

	if set != nil {
		if isLost, err := holderIsLost(ctx, node, set); err != nil || !isLost {
			return set.Holder, err
		}
	}

	info, err := node.Info(ctx)
	return info.Swarm.NodeID, err
}

// member returns the chosen volume as the snapshot describes it.
func (s *chosen) member() snapshot.Volume {
	return s.Volumes[slices.IndexFunc(s.Volumes, func(v snapshot.Volume) bool { return v.Name == s.volume })]
}

// memberName returns how users know a volume of a snapshot.
func memberName(v snapshot.Volume) string { return cmp.Or(v.Labels[snapshot.LabelPath], v.Name) }

// explainNested replaces the error for a path without snapshots, if it is stored as a part of another.
func explainNested(ctx context.Context, p *command.Program, c snapshotChoice, r ref, failure error) error {
	_, isNotInStore := errors.AsType[notInStoreError](failure)
	isUnknown := isNotInStore || api.StatusOf(failure) == http.StatusNotFound
	if !isUnknown || r.path == "" {
		return failure
	}

	c.asTaken, c.time = true, ""
	all, err := c.list(ctx, p, "")
	if err != nil {
		return failure
	}

	outer := ""
	for _, s := range all.snapshots {
		if s.Has(r.volume) {
			return failure
		}
		for _, v := range s.Volumes {
			if dir := v.Labels[snapshot.LabelPath]; dir != "" && state.IsWithin(r.path, dir) {
				outer = dir
			}
		}
	}

	if outer == "" {
		return fmt.Errorf("there is no snapshot of the path %s: `meshswarm volume snapshots` lists the paths as their "+
			"nodes know them, and --outside FILE reads the off-site store", r.path)
	}
	return fmt.Errorf("%s is stored as a part of %s: name that instead, and export a part of it with --path", r.path,
		outer)
}

// withSnapshots is withRef for a command that reads the snapshots of the flags c.
func (c snapshotChoice) withSnapshots(
	ctx context.Context, p *command.Program, arg, node string, do func(name string) error,
) error {
	r, err := parseRef(arg, node)
	if err != nil {
		return err
	}
	return r.explain(explainNested(ctx, p, c, r, do(r.String())))
}
