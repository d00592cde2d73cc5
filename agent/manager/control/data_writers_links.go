package control

import (
	"cmp"
	"context"
	"path"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/state"
)

// pathLinks has the targets of the paths that lead through symbolic links, by the node's ID and the path.
type pathLinks map[string]map[string]string

// on returns what a writer's volume or path is on a node.
func (l pathLinks) on(node string, w writer) string { return cmp.Or(l[node][w.name], w.name) }

// askForLinks asks the nodes where the paths of all writers lead, if specs have a new one. On a node that does not
// answer, paths are compared as they are written.
func askForLinks(c Cluster, specs ...*swarm.ServiceSpec) pathLinks {
	v := c.Store().View()
	paths := pathsToCompare(writersOf(specs), writersOf(scope.ClaimedSpecs(v)))
	if len(paths) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), volumeTimeout)
	defer cancel()

	var mu sync.Mutex
	var asking errgroup.Group
	asking.SetLimit(maxQueries)

	links := pathLinks{}
	for _, n := range v.Nodes() {
		if !n.Answers() {
			continue
		}

		asking.Go(func() error {
			answer, err := c.Volumes(ctx, n.ID, state.VolumeRequest{Do: state.VolumesResolve, Paths: paths})
			mu.Lock()
			defer mu.Unlock()
			links[n.ID] = answer.Links
			return err
		})
	}

	_ = asking.Wait() // a node that is away must not stop every deploy
	return links
}

// pathsToCompare returns the paths of all writers, or none unless a stack gets a new path, and another stack has any.
func pathsToCompare(wanted, present []writer) (paths []string) {
	mayMeetOthers := func(w writer) bool {
		isOwn := func(o writer) bool { return o.stack() == w.stack() && o.name == w.name }
		isOthers := func(o writer) bool { return o.stack() != w.stack() && path.IsAbs(o.name) }
		return path.IsAbs(w.name) && !slices.ContainsFunc(present, isOwn) && slices.ContainsFunc(present, isOthers)
	}
	if !slices.ContainsFunc(wanted, mayMeetOthers) {
		return nil
	}

	for _, w := range slices.Concat(wanted, present) {
		if path.IsAbs(w.name) {
			paths = append(paths, w.name)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
