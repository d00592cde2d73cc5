package agent

import (
	"cmp"
	"context"
	"net/netip"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/notify"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/imageupkeep"
	"github.com/meshswarm/meshswarm/agent/node/stats"
)

// managerJobs has what a manager does besides the control plane: it collects the metrics of all nodes and sends
// notifications, and as the leader carries out deploys and keeps backups.
type managerJobs struct {
	nodeID   string
	settings config.Settings
	sockets  *handover.Sockets
	sampler  *stats.Sampler
	nodes    meshDialer
	images   *imageupkeep.Upkeep
	notifier notify.Notifier // without its Cluster
	backup   keeper.Writer
	verifier *keeper.Verifier
	ofAPI    []manager.Job // apiserver.Server.LeaderJobs

	// collector is nil while no manager runs.
	collector atomic.Pointer[stats.Collector]
}

// of implements manager.Config.Jobs.
func (j *managerJobs) of(cluster *manager.Cluster) manager.Jobs {
	notifier := j.notifier
	notifier.Cluster = cluster
	backups := &keeper.Keeper{
		Cluster: cluster, Write: j.backup.Write, Images: j.images,
		Logger: j.settings.Logger.With("component", "backups"),
	}

	return manager.Jobs{
		Always: []manager.Job{
			func(ctx context.Context) { j.collect(ctx, cluster) },
			func(ctx context.Context) { j.images.PrefetchImages(ctx, cluster.Store()) },
			notifier.Run, // a follower reports that there is no leader
		},
		Leading: append([]manager.Job{
			backups.Run,
			func(ctx context.Context) { j.verifier.Run(ctx, cluster) },
		}, j.ofAPI...),
	}
}

// collect collects the metrics of all nodes until ctx ends.
func (j *managerJobs) collect(ctx context.Context, cluster *manager.Cluster) {
	c := stats.NewCollector(stats.CollectorConfig{
		Store: cluster.Store(),
		HasLeader: func() bool {
			id, _ := cluster.Leader()
			return id != ""
		},
		Report:     j.fetchReport,
		ListenAddr: cmp.Or(j.settings.Listen.Addr(), netip.IPv4Unspecified()),
		Sockets:    j.sockets,
		Logger:     j.settings.Logger.With("component", "stats"),
	})
	j.collector.Store(c)
	defer j.collector.Store(nil)
	c.Run(ctx)
}

func (j *managerJobs) fetchReport(ctx context.Context, nodeID string) (*stats.Report, error) {
	if nodeID == j.nodeID {
		return j.sampler.Report(), nil
	}
	return stats.Fetch(ctx, j.nodes.DialNode, nodeID)
}

// stats returns the metrics of this node's manager, nil if there are none.
func (j *managerJobs) stats() apiserver.StatsSource {
	if c := j.collector.Load(); c != nil {
		return withImages{c, j.images}
	}
	return nil
}

// withImages adds the problems with images to a manager's metrics.
type withImages struct {
	apiserver.StatsSource
	images *imageupkeep.Upkeep
}

// Stats implements apiserver.StatsSource.
func (w withImages) Stats() api.Stats {
	s := w.StatsSource.Stats()
	w.images.AddProblems(&s)
	return s
}
