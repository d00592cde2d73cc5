package agent

import (
	"cmp"
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/manager/notify"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/imageupkeep"
	"github.com/meshswarm/meshswarm/agent/node/stats"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// roleLook is how often a node checks whether its manager has started or stopped.
const roleLook = time.Second

// managerJobs runs what a manager does besides the control plane: it collects the metrics of all nodes, and as the
// leader sends notifications and keeps backups.
type managerJobs struct {
	nodeID   string
	settings config.Settings
	sockets  *handover.Sockets
	cluster  func() *manager.Cluster // nil while no manager runs
	sampler  *stats.Sampler
	nodes    meshDialer
	images   *imageupkeep.Upkeep
	notifier notify.Notifier // without its Cluster
	backup   keeper.Writer
	verifier *keeper.Verifier

	// collector is nil while no manager runs.
	collector atomic.Pointer[stats.Collector]
}

// run runs the jobs whenever a manager runs on this node, until ctx ends.
func (j *managerJobs) run(ctx context.Context) error {
	for {
		if cluster := j.cluster(); cluster != nil {
			j.runFor(ctx, cluster)
		}
		if ctxtime.Sleep(ctx, ctxtime.UntilAligned(roleLook)) != nil {
			return nil
		}
	}
}

// runFor collects metrics, sends notifications and makes backups, until ctx ends or the manager behind cluster stops.
func (j *managerJobs) runFor(ctx context.Context, cluster control.Cluster) {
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
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	running.Go(func() { c.Run(ctx) })
	running.Go(func() { j.images.PrefetchImages(ctx, cluster.Store()) })
	notifier := j.notifier
	notifier.Cluster = cluster
	running.Go(func() { notifier.Run(ctx) })
	loop := keeper.Keeper{
		Cluster: cluster, Write: j.backup.Write, Images: j.images,
		Logger: j.settings.Logger.With("component", "backups"),
	}
	running.Go(func() { loop.Run(ctx) })
	running.Go(func() { j.verifier.Run(ctx, cluster) })
	for range ctxtime.AlignedTicks(ctx, roleLook) {
		if now := j.cluster(); now == nil || now.Store() != cluster.Store() {
			return
		}
	}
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
