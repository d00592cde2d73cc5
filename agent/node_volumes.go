package agent

import (
	"context"
	"slices"
	"time"

	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	nodevolume "github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/state"
)

// tellTime is how long the removal of a volume on the socket waits for the leader.
const tellTime = 3 * time.Second

// newLedger constructs the record of the node's volumes with data.
func (m *membership) newLedger() *nodevolume.Ledger {
	return nodevolume.NewLedger(nodevolume.LedgerConfig{
		NodeID:      m.nodeID,
		Dir:         m.settings.Path(datadir.Snapshots),
		Engine:      m.executor,
		Assignments: m.assignments.Get,
		Needs: func(ctx context.Context, names []string) ([]state.VolumeNeed, error) {
			return m.managers.leader().VolumeNeeds(ctx, names)
		},
		Changed: func() { m.facts.VolumesChanged() },
		Logger:  m.settings.Logger,
	})
}

// reportedEngine is the engine as the node reports it: with the volumes that have vanished.
type reportedEngine struct {
	*executor.Executor
	ledger *nodevolume.Ledger
}

func (e reportedEngine) DataVolumes(ctx context.Context) ([]state.Volume, error) {
	return e.ledger.DataVolumes(ctx)
}

func (e reportedEngine) DataPaths(ctx context.Context) ([]state.DataPath, error) {
	return e.ledger.DataPaths(ctx)
}

// socketVolumes implements api.Volumes.
type socketVolumes struct{ m *membership }

func (s socketVolumes) Changed() { s.m.facts.VolumesChanged() }

func (s socketVolumes) Needed(ctx context.Context, names []string) ([]string, error) {
	return s.m.ledger.Needed(ctx, names)
}

func (s socketVolumes) Prune(
	ctx context.Context, all bool, matches func(*volume.Volume) bool,
) (removed []state.EngineVolume, reclaimed uint64, _ error) {
	listed, err := s.m.executor.Volumes(ctx)
	if err != nil {
		return nil, 0, err
	}

	var names []string
	for _, v := range listed {
		names = append(names, v.Name)
	}
	keep, err := s.Needed(ctx, names)
	if err != nil {
		return nil, 0, err
	}

	// The leader was not asked about a volume that is newer than the list.
	return s.m.executor.PruneVolumes(ctx, all, keep,
		func(v *volume.Volume) bool { return slices.Contains(names, v.Name) && matches(v) })
}

func (s socketVolumes) Remove(ctx context.Context, inEngine string, remove func() error) error {
	name, err := s.m.executor.SwarmName(ctx, inEngine)
	if err != nil {
		return err
	}
	if name == "" { // another version has the volume's data
		return remove()
	}

	// With force, an engine also reports success for a volume that it does not have.
	existed, err := s.m.executor.HasVolume(ctx, name)
	if err != nil {
		return err
	}
	if !existed {
		return remove()
	}

	defer s.m.ledger.Removing(name)()
	if err := remove(); err != nil || !s.m.volumes.HasSets() {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, tellTime)
	defer cancel()
	if err := s.m.managers.leader().VolumeRemoved(ctx, name); err != nil { // `status` then names the way on
		s.m.settings.Logger.Warn("tell the leader that a volume was removed", "volume", name, "err", err)
	}
	return nil
}
