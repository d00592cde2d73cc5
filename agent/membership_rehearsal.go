package agent

import (
	"context"
	"os"

	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/backup/scratch"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/node/facts"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// newScratch constructs what starts databases on this node for `backup --verify`.
func (m *membership) newScratch() *scratch.Starter {
	return scratch.New(scratch.Config{
		Prepare: executor.Helpers{Executor: m.executor}.PrepareTrial,
		Create: func(ctx context.Context, tag string, names map[string]string) (scratch.Volumes, error) {
			var volumes []disk.Volume
			for from, name := range names {
				volumes = append(volumes, disk.Volume{Name: name, From: from})
			}
			return m.disk.Create(ctx, tag, volumes)
		},
		Room: func() scratch.Room {
			room := scratch.Room{Memory: int64(usage.OwnMemory(os.DirFS("/")).Available)}
			for _, d := range facts.DescribeDisks(m.executor.VolumesDir()) {
				room.Disk, room.DiskSize = int64(d.Free), int64(d.Size)
			}
			return room
		},
		Logger: m.settings.Logger,
	})
}

// newVerifier constructs what rehearses recoveries while this node leads.
func (m *membership) newVerifier() *keeper.Verifier {
	return &keeper.Verifier{
		Start: func(ctx context.Context, node string, d verify.Database, fill verify.Fill) verify.Outcome {
			if node == m.nodeID {
				return m.scratch.Start(ctx, d, fill)
			}
			return scratch.Send(ctx, m.nodes.DialNode, node, d, fill)
		},
		ImageGaps: m.imageUpkeep.BackupGaps,
		Logger:    m.settings.Logger.With("component", "backups"),
	}
}
