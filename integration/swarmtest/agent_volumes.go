package swarmtest

import (
	"context"
	"slices"

	enginevolume "github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/state"
)

// This file connects the records of the node's volumes and directories, as agent/node_volumes.go does.

func (a *agent) leader() manager.Client { return manager.Client{RPC: a.client, Managers: a.managers()} }

func (a *agent) newDirectories() *directories.Record {
	file := a.settings.Path(directories.File)
	return directories.New(directories.Config{File: file, Look: a.node.disk.look, Logger: a.log})
}

func (a *agent) newLedger() *volume.Ledger {
	return volume.NewLedger(volume.LedgerConfig{
		NodeID:      a.node.ID,
		Dir:         a.settings.Path(datadir.Snapshots),
		Engine:      engineWithDirectories{a.node.engine, a.directories},
		Assignments: a.assignments.Get,
		Needs:       a.leader().VolumeNeeds,
		Changed:     func() { a.facts.VolumesChanged() },
		Logger:      a.log,
	})
}

// engineWithDirectories implements volume.Engine.
type engineWithDirectories struct {
	*engine
	directories *directories.Record
}

func (e engineWithDirectories) DataPaths(context.Context) ([]state.DataPath, error) {
	paths, err := e.directories.Paths()
	return append(paths, e.unnamedPaths()...), err
}

// reportedEngine is the engine as the node reports it: with the volumes that have vanished.
type reportedEngine struct {
	*engine
	ledger      *volume.Ledger
	directories *directories.Record
}

func (e reportedEngine) DataVolumes(ctx context.Context) ([]state.Volume, error) {
	return e.ledger.DataVolumes(ctx)
}

func (e reportedEngine) DataPaths(ctx context.Context) ([]state.DataPath, error) {
	return e.ledger.DataPaths(ctx)
}

func (e reportedEngine) BindSource(_ context.Context, path string) (state.BindSource, error) {
	if e.node.disk.look(path).Content == directories.Missing {
		return e.directories.Source(path, state.SourceMissing)
	}
	return e.directories.Source(path, state.SourcePresent)
}

// measure implements facts.Config.Measure.
func (a *agent) measure(ctx context.Context, path string, limit int64) (int64, error) {
	if err := a.volumes.CheckPath(ctx, path); err != nil {
		return 0, err
	}
	return a.node.disk.measure(path, limit)
}

// admit returns an error while a task must not get its volumes. Otherwise it records the task's directories, whose
// paths have no templates here.
func (n *Node) admit(ctx context.Context, t state.AssignedTask) error {
	a := n.agent.Load()
	if a == nil {
		return context.Canceled
	}

	if err := a.volumes.Admit(ctx, t); err != nil {
		return err
	}
	if err := a.ledger.Admit(ctx, t); err != nil {
		return err
	}
	return a.directories.Note(t)
}

// removeVolume removes a volume on purpose, with the containers of ended tasks that mount it.
func (a *agent) removeVolume(ctx context.Context, name string) error {
	if err := a.node.engine.freeVolume(ctx, name); err != nil {
		return err
	}

	defer a.ledger.Removing(name)()
	return a.node.disk.remove(ctx, name)
}

// removeOrGiveUp is the node's part of `meshswarm volume rm`.
func (a *agent) removeOrGiveUp(ctx context.Context, name string) error {
	if hadVanished, err := a.ledger.GiveUp(ctx, name); hadVanished || err != nil {
		return err
	}
	if hadVanished, err := a.volumes.GiveUpPath(ctx, name); hadVanished || err != nil {
		return err
	}
	return a.removeVolume(ctx, name)
}

// pruneVolumes is the node's part of `meshswarm volume prune`. It ignores filters by label.
func (a *agent) pruneVolumes(ctx context.Context, all bool, keep []string) (removed []state.EngineVolume, _ error) {
	for _, v := range a.node.engine.listVolumes() {
		isProtected := slices.Contains(keep, v.Name) || v.Labels[state.LabelForkOf] != ""
		if !all || isProtected || len(v.UsedBy) > 0 {
			continue
		}

		if err := a.removeVolume(ctx, v.Name); err != nil {
			return removed, err
		}
		a.node.note("volume %s is pruned", v.Name)
		removed = append(removed, v)
	}
	return removed, nil
}

// socketVolumes implements api.Volumes.
type socketVolumes struct{ *agent }

func (s socketVolumes) Changed() { s.facts.VolumesChanged() }

func (s socketVolumes) Needed(ctx context.Context, names []string) ([]string, error) {
	return s.ledger.Needed(ctx, names)
}

func (s socketVolumes) Prune(
	ctx context.Context, all bool, _ func(*enginevolume.Volume) bool,
) (removed []state.EngineVolume, reclaimed uint64, _ error) {
	var names []string
	for _, v := range s.node.disk.all() {
		names = append(names, v.Name)
	}

	keep, err := s.Needed(ctx, names)
	if err != nil {
		return nil, 0, err
	}

	removed, err = s.pruneVolumes(ctx, all, keep)
	return removed, 0, err
}

func (socketVolumes) Remove(context.Context, string, func() error) error { return errNeedsLab }
