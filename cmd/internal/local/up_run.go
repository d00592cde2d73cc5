package local

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/sirupsen/logrus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// NodeInfo describes a node when it is ready.
type NodeInfo = config.Info

// runAgent runs the node in this process, a child of the parent, until ctx ends.
func runAgent(ctx context.Context, p *command.Program, o *UpOptions, node NodeFunc) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go o.Parent.Listen(stop)
	report := newReport(o.readyFD)
	defer report.close()
	err := blameDockerSwarm(ctx, o, runUp(ctx, p, o, node, report))
	if err != nil && ctx.Err() == nil {
		why := errors.New(p.DescribeError(err))
		report.failed(why)
		o.Parent.Failed(why)
	}
	return err
}

func runUp(ctx context.Context, p *command.Program, o *UpOptions, node NodeFunc, report *report) error {
	level, _ := parseLevel(o.LogLevel)
	out, logPath, closeLog := openLog(output.Unfiltered(p.Err), o.DataDir, o.Parent.Log)
	defer closeLog()
	o.LogFile = logPath
	log := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: allowlist.LogAttr}))
	if err := errors.Join(nodelock.FindHome().Register(), pinProgram()); err != nil {
		log.Warn("other machines with this home directory may not notice this node", "err", err)
	}

	ready := make(chan NodeInfo, 1)
	run, ctx := errgroup.WithContext(ctx)
	ended := make(chan struct{})
	run.Go(func() error {
		defer close(ended)
		return node(ctx, o, log, func(info NodeInfo) { ready <- info })
	})
	run.Go(func() error {
		select {
		case info := <-ready:
			report.ready(info)
			if !report.isAwaited() && !o.Parent.Next {
				if !interactive(p) { // the output is the node's log
					info.Waiting = unquotedLines(info.Waiting)
				}
				greet(ctx, p, info, o.DataDir, interactive(p))
			}
		case <-ended:
		}
		return nil
	})
	return run.Wait()
}

// RunNode is the NodeFunc of the real node.
func RunNode(ctx context.Context, o *UpOptions, log *slog.Logger, ready func(NodeInfo)) error {
	if err := CheckStatic("/proc/self/exe"); err != nil {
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
	cfg.Version = command.Version
	cfg.Logger = log
	cfg.Registry, cfg.Metrics = registry, registry
	cfg.Ready = ready
	watch := &shutdownWatch{log: log, pid: os.Getppid()}
	cfg.ShuttingDown, cfg.ShutdownRisk = watch.shuttingDown, watch.risk
	node, err := agent.New(cfg)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() { watch.run(ctx, stop) })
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

// NodeFunc runs a node until ctx ends, and calls ready once when the node can be used.
type NodeFunc func(ctx context.Context, o *UpOptions, log *slog.Logger, ready func(NodeInfo)) error

// CheckStatic returns an error if a program needs a dynamic linker, as one with the race detector does: the image of
// tasks' sandboxes contains only the program.
func CheckStatic(program string) error {
	self, err := elf.Open(program)
	if err != nil {
		return fmt.Errorf("read this binary: %w", err)
	}
	defer self.Close()
	if slices.ContainsFunc(self.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return errors.New("this binary needs the machine's C library, which tasks do not have, so no task could run: " +
			"build it with `make build`, or with `CGO_ENABLED=0 go install ./cmd/meshswarm`")
	}
	return nil
}
