package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// wakePoll is the time between two looks at a stack that wakes up.
const wakePoll = 100 * time.Millisecond

// MaySleep reports whether a service is asleep, waits for its turn to start, or has an idle time of its own. The spec
// does not show a time that an admin has set for a deployer.
func MaySleep(s swarm.Service) bool {
	stackState := s.Spec.Labels[state.LabelStackState]
	return s.Spec.Labels[state.LabelSleep] != "" || stackState == state.StackAsleep || stackState == state.StackStarting
}

// asleepError is part of the error for a service that may lack tasks only because its stack sleeps or wakes up.
type asleepError struct {
	error
	stack string
}

// findAwakeTasks is findTasks for a command that needs the service, and so wakes its stack.
func findAwakeTasks(
	ctx context.Context, p *command.Program, node *client.Client, typed string,
) (_ []runningTask, name string, _ error) {
	tasks, name, err := findTasks(ctx, p, node, typed)
	idle, _ := errors.AsType[notRunningError](err)
	asleep, isAsleep := errors.AsType[asleepError](idle.error)
	if !isAsleep {
		return tasks, name, err
	}

	if err := wakeStack(ctx, p, node, asleep.stack); err != nil {
		return nil, name, err
	}
	tasks, err = runningTasks(ctx, node, name)
	return tasks, name, err
}

// wakeStack wakes a stack if it sleeps, and waits until none of its services keeps clients waiting.
func wakeStack(ctx context.Context, p *command.Program, node *client.Client, stack string) error {
	manager := api.New(node)
	ctx, cancel := context.WithTimeoutCause(ctx, state.SleepWaking.Limit()+time.Minute,
		fmt.Errorf("stack %s does not wake up: see `meshswarm status`", stack))
	defer cancel()

	for hasAsked := false; ; {
		stats, err := manager.Stats(ctx)
		phase := stats.Sleepers[stack].Phase
		if err != nil || phase == "" || phase == state.SleepClosing {
			return err
		}

		if phase == state.SleepAsleep && !hasAsked {
			hasAsked = true
			fmt.Fprintf(p.Err, "Waking stack %s\n", stack)
			if err := manager.StartStack(ctx, stack); err != nil {
				return fmt.Errorf("wake stack %s: %w", stack, err)
			}
		}
		if ctxtime.Sleep(ctx, wakePoll) != nil {
			return context.Cause(ctx)
		}
	}
}
