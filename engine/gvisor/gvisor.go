// Package gvisor is gVisor's OCI runtime as a part of this program.
//
// gVisor consists of several processes, which it executes by themselves: the command line, the sentry (the kernel that
// a container's programs see), and the gofer (access to the host's files). Install makes a directory with a link to
// this program for each of them, and Main runs the part that the process was started as.
//
// On machines without namespaces, the command run is this package's own (plain.go, plain_mounts.go).
package gvisor

import (
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"gvisor.dev/gvisor/runsc/cli"
	"gvisor.dev/gvisor/runsc/cmd"
	"gvisor.dev/gvisor/runsc/cmd/util"
	"gvisor.dev/gvisor/runsc/gofer/fs/extension"
	"gvisor.dev/gvisor/runsc/specutils"

	"github.com/meshswarm/meshswarm/engine/gvisor/gofer"
	"github.com/meshswarm/meshswarm/engine/gvisor/sentry"
)

// Names by which gVisor executes this program (argv[0]), or finds it in the directory helpers.
const (
	commandName = "runsc"
	goferName   = "runsc-gofer"
	sentryName  = "gvisor_sentry"
	// prewarmerName is a program in C that prepares the table of descriptors, and then executes the sentry with its own
	// arguments. Ours is the sentry at once: a second start of this program would cost more time than that saves.
	prewarmerName = "gvisor-sentry-prewarmer"
	// unmounterName is another program in C, which only a build with cgo needs (unmount.go).
	unmounterName = "gvisor-proc-umounter"
	// helpers is the directory beside the command where gVisor looks for its other programs.
	helpers = "gvisor-bin"
)

// Main runs a part of gVisor if this process was started as one, and does not return then.
func Main() {
	sentry.Main()
	switch filepath.Base(os.Args[0]) {
	case commandName, goferName:
		// At a shutdown every process gets these signals. gVisor has to serve the container until its shim has stopped
		// it.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGHUP)
		sentry.PostponeGC()
		extension.Register(&gofer.Extension{})
		cli.Run(nil, commands(), nil)
	case unmounterName:
		runUnmounter(os.Args[1:])
	}
}

// Capabilities returns the names of all capabilities. Docker's own list is limited to those that this process holds.
func Capabilities() []string {
	return slices.Sorted(slices.Values(specutils.AllCapabilities().Bounding))
}

// commands returns the subcommands of runsc that the engine uses. The others would link their packages into the binary.
func commands() map[util.SubCommand]string {
	return map[util.SubCommand]string{
		new(cmd.Delete): "", new(cmd.Events): "", new(cmd.Exec): "", new(cmd.Kill): "", new(cmd.PS): "",
		new(cmd.Pause): "", new(cmd.Resume): "", run{new(cmd.Run)}: "", new(cmd.State): "",
		new(cmd.Tar): "", new(cmd.Wait): "", new(cmd.WriteControl): "",
		new(cmd.Gofer): "",
	}
}
