package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/node/parent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
)

// becomeParent locks the data directory, and turns this process into the node's parent (agent/node/parent), which
// starts the agent with these options. It returns only after an error.
func becomeParent(ctx context.Context, p *command.Program, o *UpOptions) error {
	report := newReport(o.readyFD)
	defer report.close()
	err := o.execParent(ctx)
	if ctx.Err() == nil {
		report.failed(errors.New(p.DescribeError(err)))
	}
	return err
}

func (o *UpOptions) execParent(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this binary: %w", err)
	}
	lock, err := nodelock.Lock(ctx, o.DataDir, o.Socket)
	if err != nil {
		return o.explainLockError(err)
	}
	defer lock.Close()
	c := parent.Config{
		Program:   program,
		FirstArgs: append([]string{"up"}, o.args()...),
		// Later agents resume with the flags on disk, and repeat nothing that is for one start only.
		NextArgs: []string{
			"up", "--no-swarm", "--data-dir", o.DataDir, "--socket", o.Socket, "--log-level", o.LogLevel,
		},
		LockFD:  int(lock.Fd()),
		ReadyFD: int(o.readyFD),
		Log:     ownLog(o.DataDir, o.readyFD != 0),
	}
	argv := os.Args
	if o.Token != "" {
		if err := passToken(o.Token); err != nil {
			return fmt.Errorf("pass the join token to the node: %w", err)
		}
		// Every account on the machine can read the arguments as long as the node runs.
		if slices.ContainsFunc(argv, func(a string) bool { return strings.Contains(a, o.Token) }) {
			argv = append([]string{os.Args[0]}, c.FirstArgs...)
		}
	}
	if o.readyFD != 0 {
		c.FirstArgs = append(c.FirstArgs, "--ready-fd", strconv.Itoa(parent.ReadyFD))
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return parent.Become(c, argv)
}

// explainLockError tells a user who wants to join a swarm what to do about the node that has locked the data directory.
func (o *UpOptions) explainLockError(lockErr error) error {
	if o.Join == "" {
		return lockErr
	}
	by, err := nodelock.LastOwner(o.DataDir)
	if err != nil || !by.Locked || by.Elsewhere {
		return lockErr
	}
	return fmt.Errorf("a node already runs with data directory %s: process %d. If its manager has a new address, "+
		"stop that process with SIGTERM, and repeat this command. If it is in another swarm than the token's, run "+
		"`meshswarm -H unix://%s leave --force`, which removes its tasks, and then join again",
		o.DataDir, by.PID, by.Socket)
}

// passToken replaces standard input by a pipe that contains the token, which keeps it out of the arguments.
func passToken(token string) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = w.WriteString(token) // a pipe holds more than maxToken
	w.Close()
	if err != nil {
		return err
	}
	return unix.Dup3(int(r.Fd()), int(os.Stdin.Fd()), 0)
}
