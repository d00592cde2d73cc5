package agent

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/state"
)

// buildVolumes constructs what reads and writes the files of volumes, and the node's part in copies, moves and
// failovers.
func (m *membership) buildVolumes() {
	m.disk = disk.New(disk.Config{
		Client:  m.engine,
		Helpers: executor.Helpers{Executor: m.executor},
		NodeID:  m.nodeID,
		Dir:     m.settings.Path(datadir.Disk),
		DataDir: m.settings.DataDir,
		Changed: func() { m.facts.VolumesChanged() },
		Logger:  m.settings.Logger,
	})
	c := volume.Config{
		NodeID: m.nodeID,
		Dir:    m.settings.Path(datadir.Snapshots),
		Disk:   volume.RealDisk{Disk: m.disk},
		Listen: meshport.Listener(m.plane.Stack, meshport.Volumes),
		Dial:   m.plane.Stack.DialPeer,
		Leader: func(ctx context.Context, q lease.Question) (lease.Answer, error) {
			return m.managers.leader().Lease(ctx, q)
		},
		Report: func(ctx context.Context, r state.VolumeSetReport) error { return m.session.ReportVolumeSet(ctx, r) },
		OffSite: func(ctx context.Context, set string) ([]byte, error) {
			data, _, err := m.session.content(ctx, "", state.KindVolumeSet, set)
			return data, err
		},
		Save: m.assignments.SaveNow,
		Exec: func(ctx context.Context, task, command string) error {
			if m.worker.Statuses()[task].State != swarm.TaskStateRunning {
				return nil
			}
			return m.executor.Exec(ctx, task, []string{"sh", "-c", command})
		},
		RunningSince: func(task string) (since time.Time) {
			if status := m.worker.Statuses()[task]; status.State == swarm.TaskStateRunning {
				since = status.Timestamp
			}
			return since
		},
		Rename:   m.executor.RenameVolume,
		Free:     func() int64 { return m.facts.Disk().Volumes },
		Idle:     m.executor.VolumeIdle,
		Remove:   func(ctx context.Context, name string) error { return m.executor.RemoveVolume(ctx, name, true) },
		Prefetch: m.executor.Prefetch,
		Attached: m.plane.Tasks.Attached,
		Logger:   m.settings.Logger,

		Directories: m.directories,
	}
	if m.takeover != nil {
		c.Leases, c.Upgraded = m.takeover.Leases, m.takeover.old != nil
	}
	m.volumes = volume.New(c)
}
