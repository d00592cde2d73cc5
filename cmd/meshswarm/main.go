package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	// They run the processes beside and in containers before the other packages are initialized: the shims of the
	// built-in engine, gVisor's, those that copy files, and the command "sandbox". The node's parent is one, too.
	_ "github.com/meshswarm/meshswarm/agent/engine/archive/early"
	_ "github.com/meshswarm/meshswarm/agent/engine/early"
	_ "github.com/meshswarm/meshswarm/agent/engine/runsc/early"
	_ "github.com/meshswarm/meshswarm/agent/parent/early"
	_ "github.com/meshswarm/meshswarm/agent/sandbox/early"
)

func main() {
	os.Exit(run(os.Args, runNode))
}

// run executes a command line and returns the exit code. node is what `up` runs.
func run(args []string, node nodeFunc) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal kills the process.
	context.AfterFunc(ctx, stop)

	p := &program{in: os.Stdin, out: textWriter{os.Stdout, layoutCodes}, err: textWriter{os.Stderr, layoutCodes},
		node: node}
	err := p.run(ctx, args)
	if err == nil {
		return 0
	}
	if msg := p.describeError(err); msg != "" {
		fmt.Fprintln(p.err, msg)
	}
	var status *statusError
	if errors.As(err, &status) {
		return status.code
	}
	return 1
}
