package enroll

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// LoneData names the volumes and directories that would be lost with a node, even after a drain.
func LoneData(ctx context.Context, manager api.Client, nodeID string) ([]string, error) {
	stats, err := manager.Stats(ctx)
	var list api.VolumeList
	if err == nil {
		list, err = manager.Volumes(ctx, filters.NewArgs())
	}
	if err != nil {
		return nil, fmt.Errorf("find the data on node %s: %w", nodeID, err)
	}
	return loneData(nodeID, list.Volumes, stats), nil
}

// anonymous matches the names that engines make up for volumes that end with their container.
var anonymous = lazyregexp.New(`^[0-9a-f]{64}$`)

func loneData(nodeID string, volumes []api.SwarmVolume, stats api.Stats) (data []string) {
	for _, v := range volumes {
		if v.NodeID != nodeID || !isOnDisk(v) {
			continue
		}
		if !anonymous.MatchString(v.Name) && !dispensable(v, stats) {
			data = append(data, "volume "+v.Name)
		}
	}
	for _, s := range stats.VolumeSets {
		held := slices.ContainsFunc(volumes, func(v api.SwarmVolume) bool {
			return v.NodeID == s.Holder && !v.Away && slices.Contains(s.Volumes, v.Name)
		})
		others := slices.ContainsFunc(s.Places(), func(id string) bool {
			return id != nodeID && s.Copy(id).Snapshot != ""
		})
		keepsCopy := s.Holder != nodeID && s.Copy(nodeID).Snapshot != ""
		existsElsewhere := held || others
		if len(s.Volumes) > 0 && keepsCopy && !existsElsewhere {
			data = append(data, "volume "+s.Name())
		}
	}
	for _, p := range stats.Paths {
		if p.NodeID == nodeID && p.Kind == state.PathDirectory {
			data = append(data, "directory "+p.Path)
		}
	}
	slices.Sort(data)
	return slices.Compact(data)
}

// isOnDisk reports whether a volume's files are on its node's own disk. If the node does not answer, it assumes so.
func isOnDisk(v api.SwarmVolume) bool {
	mountsOtherStorage := v.Options["device"] != "" || v.Options["type"] != ""
	return v.Away || (v.Driver == "local" && !mountsOtherStorage)
}

// dispensable reports whether a volume can be removed with its node without loss: a drain moves it, it has moved, or it
// has no files.
func dispensable(v api.SwarmVolume, stats api.Stats) bool {
	for _, s := range stats.VolumeSets {
		switch former := s.FormerOn(v.NodeID); {
		case !slices.Contains(s.Volumes, v.Name):
		case s.Holder == v.NodeID:
			return !v.Away && (s.Replicated() || s.Change != nil)
		case former != nil:
			return !former.Fork || v.Away // after a failover, the swarm has given up a lost node's data already
		}
	}
	return state.IsKept(v.Name) && !slices.ContainsFunc(stats.Paths, func(p state.NodePath) bool {
		return p.NodeID == v.NodeID && p.Volume == v.Name
	})
}
