package swarm

import (
	"context"
	"errors"
	"fmt"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

func unlockKeyCommand(p *command.Program) *cli.Command {
	var rotate, quiet bool
	return &cli.Command{
		Name: "unlock-key", Usage: "Print or replace the key that unlocks managers",
		Flags: []cli.Flag{flags.Bool(&quiet, "quiet,q", "Print only the key"),
			flags.Bool(&rotate, "rotate", "Replace the key")},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			if rotate {
				now, err := node.SwarmInspect(c.Context)
				if err != nil {
					return err
				}
				if !now.Spec.EncryptionConfig.AutoLockManagers {
					return errors.New("cannot rotate because autolock is not turned on: `meshswarm swarm update " +
						"--autolock` does that")
				}
				if err := node.SwarmUpdate(c.Context, now.Version, now.Spec,
					swarm.UpdateFlags{RotateManagerUnlockKey: true}); err != nil {
					return err
				}
				if !quiet {
					fmt.Fprintln(p.Out, "Successfully rotated manager unlock key.")
				}
			}
			answer, err := node.SwarmGetUnlockKey(c.Context)
			if err != nil {
				return fmt.Errorf("could not fetch unlock key: %w", err)
			}
			if answer.UnlockKey == "" {
				return errors.New("no unlock key is set")
			}
			if quiet {
				fmt.Fprintln(p.Out, answer.UnlockKey)
				return nil
			}
			return showUnlockKey(c.Context, p, node)
		}),
	}
}

func unlockCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "unlock", Usage: "Unlock a locked manager",
		Description: "It prompts for the key on the terminal, or reads it from standard input.",
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			info, err := node.Info(c.Context)
			if err != nil {
				return err
			}
			switch info.Swarm.LocalNodeState {
			case swarm.LocalNodeStateLocked:
			case swarm.LocalNodeStateInactive:
				return errors.New("this node is not part of a swarm")
			default:
				return errors.New("swarm is not locked")
			}
			key, err := p.ReadSecret(c.Context, "Enter unlock key: ")
			if err != nil {
				return fmt.Errorf("read unlock key: %w", err)
			}
			if key == "" {
				return errors.New("no unlock key was given: type it, or pass it through standard input")
			}
			return node.SwarmUnlock(c.Context, swarm.UnlockRequest{UnlockKey: key})
		}),
	}
}

// showUnlockKey prints how to unlock locked managers.
func showUnlockKey(ctx context.Context, p *command.Program, node *client.Client) error {
	answer, err := node.SwarmGetUnlockKey(ctx)
	if err != nil {
		return fmt.Errorf("could not fetch unlock key: %w", err)
	}
	fmt.Fprintf(p.Out, "To unlock a swarm manager after it restarts, run the `meshswarm swarm unlock`\ncommand and "+
		"provide the following key:\n\n    %s\n\n"+
		"Remember to store this key in a password manager, since without it you\nwill not be able to restart "+
		"the manager.\n", answer.UnlockKey)
	return nil
}
