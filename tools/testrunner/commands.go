package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// overLimit is the cause of a stage's end if it has taken too long.
type overLimit time.Duration

func (o overLimit) Error() string {
	return fmt.Sprintf("the stage has exceeded its limit of %v", time.Duration(o))
}

// isInterrupted reports whether ctx has ended for another reason than a stage's limit.
func isInterrupted(ctx context.Context) bool {
	_, isLate := errors.AsType[overLimit](context.Cause(ctx))
	return ctx.Err() != nil && !isLate
}

// runStage runs commands one after another, even if one fails, and records them as a stage. It reports whether the
// stage has passed.
func runStage(ctx context.Context, r results, name string, progress io.Writer, commands ...rows.Command) bool {
	reader, writer, err := os.Pipe()
	if err != nil {
		fmt.Fprintf(progress, "FAIL  stage %s: %v\n", name, err)
		return false
	}
	defer reader.Close()

	go func() {
		defer writer.Close()
		code := runCommands(ctx, writer, commands)
		fmt.Fprintf(writer, "\nstage-exit %d\n", code)
	}()

	output := untilInterrupt{reader, func() bool { return isInterrupted(ctx) }}
	if err := record(r.dir, name, output, progress); err != nil {
		fmt.Fprintf(progress, "FAIL  stage %s: %v\n", name, err)
		return false
	}
	return r.hasPassed(name)
}

// runCommands returns 0 if all commands succeed.
func runCommands(ctx context.Context, output *os.File, commands []rows.Command) (code int) {
	for _, command := range commands {
		cmd := exec.CommandContext(ctx, command.Args[0], command.Args[1:]...)
		cmd.Dir = command.Dir
		cmd.Env = append(cmd.Environ(), command.Env...)
		cmd.Stdout, cmd.Stderr = output, output
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }

		fmt.Fprintf(output, "$ %.2000s\n", strings.Join(append(command.Env, command.Args...), " "))
		err := cmd.Run()
		if ctx.Err() != nil {
			fmt.Fprintf(output, "\n%s%v\n", warningMark, context.Cause(ctx))
			return 1
		}
		if err != nil {
			fmt.Fprintln(output, err)
			code = 1
		}
	}
	return code
}
