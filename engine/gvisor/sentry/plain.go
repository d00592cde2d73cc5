package sentry

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"reflect"
	"runtime/debug"

	"github.com/google/subcommands"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/cpuid"
	"gvisor.dev/gvisor/pkg/fd"
	"gvisor.dev/gvisor/pkg/metric"
	"gvisor.dev/gvisor/pkg/sentry/devices/nvproxy/nvconf"
	"gvisor.dev/gvisor/pkg/sentry/hostmm"
	"gvisor.dev/gvisor/pkg/sentry/kernel"
	"gvisor.dev/gvisor/pkg/sentry/socket/netstack"
	loader "gvisor.dev/gvisor/runsc/boot"
	"gvisor.dev/gvisor/runsc/cmd/util"
	"gvisor.dev/gvisor/runsc/config"
	"gvisor.dev/gvisor/runsc/flag"
	"gvisor.dev/gvisor/runsc/specutils"
	"gvisor.dev/gvisor/runsc/starttime"

	"github.com/meshswarm/meshswarm/engine/gvisor/gofer"
	"github.com/meshswarm/meshswarm/engine/gvisor/tasknet"
)

// PlainCommand starts the sentry without namespaces. Its argument is a Plain, as JSON.
const PlainCommand = "plain"

// Plain is all that a sentry without namespaces gets. It can open no file of the container itself: the numbers are
// descriptors.
type Plain struct {
	ID, Bundle string
	// Spec is the OCI configuration, and Control a listening socket for gVisor's commands. A byte is written to Ready
	// when the sentry answers there.
	Spec, Control, Ready int
	Stdio                []int
	// Mounts describe the root file system and the mounts. Lower holds the image, and a connection to the gofer for
	// each mount that needs one. Stores are the files that overlays write to. Written is an archive with the first
	// content of the root's overlay, or -1.
	Mounts        []specutils.GoferMountConf
	Lower, Stores []int
	Written       int
	Network       tasknet.Config
}

// plainBoot is gVisor's command boot, without its chroot and with the network of package tasknet.
type plainBoot struct{}

func (plainBoot) Name() string           { return PlainCommand }
func (plainBoot) Synopsis() string       { return "run a sentry without namespaces" }
func (plainBoot) Usage() string          { return PlainCommand + " JSON\n" }
func (plainBoot) SetFlags(*flag.FlagSet) {}

// FetchSpec implements util.SubCommand. The spec is only needed for the names of logs.
func (plainBoot) FetchSpec(*config.Config, *flag.FlagSet) (string, *specs.Spec, error) {
	return "", nil, nil
}

// Execute implements subcommands.Command.
func (plainBoot) Execute(_ context.Context, f *flag.FlagSet, args ...any) subcommands.ExitStatus {
	var p Plain
	if err := json.Unmarshal([]byte(f.Arg(0)), &p); err != nil {
		return util.Errorf("read the sentry's argument: %v", err)
	}
	l, err := p.load(args[0].(*config.Config))
	if err != nil {
		return util.Errorf("%v", err)
	}
	var network *tasknet.Network
	if s, own := kernelOf(l).RootNetworkNamespace().Stack().(*netstack.Stack); own {
		if network, err = tasknet.Attach(s.Stack, p.Network); err != nil {
			return util.Errorf("set up the container's network: %v", err)
		}
	}
	_ = metric.Initialize() // fails only the second time
	l.StartControlServer()
	if _, err := unix.Write(p.Ready, []byte{0}); err != nil {
		return subcommands.ExitFailure // nobody waits for this container
	}
	l.WaitForStartSignal()
	if l.Run() != nil { // the caller that requested the start receives the error
		return subcommands.ExitFailure
	}
	*args[1].(*unix.WaitStatus) = unix.WaitStatus(l.WaitExit())
	if network != nil {
		network.Linger()
	}
	l.Destroy()
	return subcommands.ExitSuccess
}

// load makes the kernel.
func (p Plain) load(conf *config.Config) (*loader.Loader, error) {
	debug.SetTraceback(conf.Traceback)
	cpuid.Initialize()
	file := os.NewFile(uintptr(p.Spec), "spec")
	defer file.Close()
	spec, err := specutils.ReadSpecFromFile(p.Bundle, file, specutils.SpecOpts{Conf: conf})
	if err != nil {
		return nil, err
	}
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return nil, err
	}
	args := loader.Args{
		ID: p.ID, Spec: spec, Conf: conf, ControllerFD: p.Control, StdioFDs: p.Stdio,
		GoferMountConfs: p.Mounts, GoferFDs: p.Lower, GoferFilestoreFDs: p.Stores, RootfsUpperTarFD: p.Written,
		TotalMem: machine.Totalram,
		Device:   fd.New(-1), CPUDMALatencyFD: -1, ProcSelfFD: -1, DevGoferFD: -1, ExecFD: -1, PodInitConfigFD: -1,
		NvidiaHostSettings: &nvconf.HostSettings{}, StartupTimer: starttime.Timer("boot"),
	}
	if r := spec.Linux.Resources; r != nil && r.Memory != nil && r.Memory.Limit != nil {
		args.TotalMem = min(args.TotalMem, uint64(*r.Memory.Limit))
	}
	args.HostTHP.ShmemEnabled, _ = hostmm.ReadTransparentHugepageEnum("shmem_enabled") // gVisor does without
	args.HostTHP.Defrag, _ = hostmm.ReadTransparentHugepageEnum("defrag")
	l, err := loader.New(args)
	if err != nil {
		return nil, fmt.Errorf("make gVisor's kernel: %w", err)
	}
	return l, nil
}

// kernelOf returns a field that gVisor does not export. TestKernelOf fails if it changes.
func kernelOf(l *loader.Loader) *kernel.Kernel {
	return (*kernel.Kernel)(reflect.ValueOf(l).Elem().FieldByName("k").UnsafePointer())
}

// servePlain is the gofer's process, and does not return.
func servePlain(arg string) {
	signal.Ignore(unix.SIGTERM, unix.SIGHUP) // at a shutdown every process gets them, and the container has yet to stop
	PostponeGC()
	var c gofer.Config
	err := json.Unmarshal([]byte(arg), &c)
	if err == nil {
		err = gofer.Serve(c)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "serve the container's mounts:", err)
		os.Exit(1)
	}
	os.Exit(0)
}
