package main

import (
	"context"
	"errors"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/sirupsen/logrus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
)

// nodeInfo describes a node when it is ready.
type nodeInfo = agent.Info

// runAgent runs the node in this process, a child of the parent, until ctx ends.
func (p *program) runAgent(ctx context.Context, o *upOptions) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go o.Parent.Listen(stop)
	report := newReport(o.readyFD)
	defer report.close()
	err := p.runUp(ctx, o, report)
	if err != nil && ctx.Err() == nil {
		why := errors.New(p.describeError(err))
		report.failed(why)
		o.Parent.Failed(why)
	}
	return err
}

func (p *program) runUp(ctx context.Context, o *upOptions, report *report) error {
	level, _ := parseLevel(o.logLevel)
	out, logPath, closeLog := openLog(unfiltered(p.err), o.DataDir, o.Parent.Log)
	defer closeLog()
	o.LogFile = logPath
	log := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level}))

	ready := make(chan nodeInfo, 1)
	run, ctx := errgroup.WithContext(ctx)
	ended := make(chan struct{})
	run.Go(func() error {
		defer close(ended)
		return p.node(ctx, o, log, func(info nodeInfo) { ready <- info })
	})
	run.Go(func() error {
		select {
		case info := <-ready:
			report.ready(info)
			if !report.isAwaited() && !o.Parent.Next {
				p.greet(ctx, info, p.interactive())
			}
		case <-ended:
		}
		return nil
	})
	return run.Wait()
}

// runNode is the nodeFunc of the real node.
func runNode(ctx context.Context, o *upOptions, log *slog.Logger, ready func(nodeInfo)) error {
	if err := checkStatic("/proc/self/exe"); err != nil {
		return err
	}
	if err := noCore(); err != nil {
		log.Warn("a crash may write a core dump, which contains keys", "err", err)
	}
	// Docker's routers have a log of their own, which calls it an error when a name server does not answer a pull.
	logrus.SetOutput(slog.NewLogLogger(log.Handler(), slog.LevelDebug).Writer())
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	cfg := o.Config
	cfg.Program = o.programFlags()
	cfg.Version = buildVersion()
	cfg.Logger = log
	cfg.Registry, cfg.Metrics = registry, registry
	cfg.Ready = ready
	cfg.ShuttingDown = shuttingDown
	node, err := agent.New(cfg)
	if err != nil {
		return err
	}
	return node.Run(ctx)
}

// noCore prevents core dumps, because the memory contains keys. With a limit of one byte the kernel does not pipe them
// to a program either (do_coredump in Linux). The hard limit stays, for containers that ask for more.
func noCore() error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CORE, &limit); err != nil {
		return err
	}
	limit.Cur = min(limit.Max, 1)
	return unix.Setrlimit(unix.RLIMIT_CORE, &limit)
}
