package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// bootMark marks the unit and the crontab line that `boot on` writes, so that the user's own are never touched.
const bootMark = "# written by meshswarm boot on"

// A starter starts the account's node when the machine boots.
type starter interface {
	// on arranges for a command to run at boot. errNoStarter means that this machine or account cannot use the starter.
	on(ctx context.Context, command []string) error
	// off undoes on, if there is anything to undo.
	off(ctx context.Context) error
	// status says how the node is started; "" if not by this starter.
	status(ctx context.Context) string
}

var errNoStarter = errors.New("not available")

// starters returns all starters, the best first.
func starters() []starter { return []starter{newSystemd(), cron{}} }

// BootCommand is `boot`.
func BootCommand(p *command.Program) *cli.Command {
	dataDir := command.DefaultDataDir()
	thenStatus := func(do func(ctx context.Context) error) cli.ActionFunc {
		return func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			if err := do(c.Context); err != nil {
				return err
			}
			if how := bootStatus(c.Context); how != "" {
				fmt.Fprintln(p.Out, "on:", how)
			} else if name := command.RemoteSwarm(); name != "" && dataDir == command.DefaultDataDir() {
				fmt.Fprintf(p.Out, "off: there is no node on this machine; `meshswarm doctor` checks the nodes of "+
					"swarm %s\n", name)
			} else {
				fmt.Fprintln(p.Out, "off: the node does not start at boot")
			}
			return nil
		}
	}
	return &cli.Command{
		Name: "boot", Usage: "Start this machine's node at boot",
		Subcommands: []*cli.Command{
			{
				Name: "on", Usage: "Start the node at each boot, with the flags of its last start",
				Description: "It uses a systemd unit, or cron if systemd is not available. A running node restarts " +
					"in the unit,\nand its tasks keep running.",
				Flags: []cli.Flag{flags.String(&dataDir, "data-dir", "Data directory of the node")},
				Action: thenStatus(func(ctx context.Context) error {
					if _, err := nodelock.LastOwner(dataDir); err != nil && dataDir == command.DefaultDataDir() {
						if err := otherDataDir(ctx, p, "boot on"); err != nil {
							return err
						}
					}
					if err := bootOn(ctx, starters(), dataDir); err != nil {
						return err
					}
					if why := newSystemd().whyNoEngineAtBoot(ctx, dataDir); why != "" {
						fmt.Fprintf(p.Err, "warning: after a reboot the node runs no tasks, because %s: run `sudo "+
							"loginctl enable-linger %d`, and then this command again\n", why, os.Getuid())
					}
					return moveAndTell(ctx, p, dataDir)
				}),
			},
			{
				Name: "off", Usage: "Stop starting the node at boot; it keeps running now",
				Description: "It also clears the warning that `status` shows when `node add` could not enable start " +
					"at boot.",
				Flags: []cli.Flag{flags.String(&dataDir, "data-dir", "Data directory of the node")},
				Action: thenStatus(func(ctx context.Context) error {
					return errors.Join(bootOff(ctx, starters()), config.MarkNoBoot(dataDir, false))
				}),
			},
			{
				Name: "status", Usage: "Show whether and how the node starts at boot",
				Action: thenStatus(func(context.Context) error { return nil }),
			},
		},
	}
}

// bootOn uses the first starter that works, and turns the others off.
func bootOn(ctx context.Context, all []starter, dataDir string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this binary: %w", err)
	}
	if dataDir, err = filepath.Abs(dataDir); err != nil {
		return err
	}
	for _, path := range []string{self, dataDir} {
		if strings.ContainsAny(path, `\"'$`) || strings.ContainsFunc(path, unicode.IsControl) {
			return fmt.Errorf("the path %q cannot be used at boot: choose one without quotes, $ and \\", path)
		}
	}
	if _, err := nodelock.LastOwner(dataDir); err != nil {
		return fmt.Errorf("no node has run with %s: start it once with `meshswarm up --detach`, or name its data "+
			"directory with --data-dir", dataDir)
	}
	if err := checkOwnDir(dataDir, leaveAlone); err != nil {
		return err
	}
	reasons := errors.New("nothing here can start the node at boot")
	for i, s := range all {
		switch err := s.on(ctx, []string{self, "up", "--no-swarm", "--data-dir", dataDir}); {
		case err == nil:
			return errors.Join(bootOff(ctx, all[:i]), bootOff(ctx, all[i+1:]), config.MarkNoBoot(dataDir, false),
				syncBootFiles(self))
		case !errors.Is(err, errNoStarter):
			return err
		default:
			reasons = errors.Join(reasons, err)
		}
	}
	return reasons
}

// moveAndTell moves a running node into its unit, and prints the outcome.
func moveAndTell(ctx context.Context, p *command.Program, dataDir string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this binary: %w", err)
	}
	moved, err := moveToUnit(ctx, newSystemd(), self, dataDir)
	if errors.Is(err, errStays) {
		fmt.Fprintln(p.Err, "note:", err)
		return nil
	}
	if moved {
		fmt.Fprintln(p.Out, "The node has restarted in its unit, and its tasks have kept running.")
	}
	return err
}

func bootOff(ctx context.Context, all []starter) (err error) {
	for _, s := range all {
		err = errors.Join(err, s.off(ctx))
	}
	return err
}

// bootStatus says how the node is started at boot; "" if it is not.
func bootStatus(ctx context.Context) string {
	for _, s := range starters() {
		if how := s.status(ctx); how != "" {
			return how
		}
	}
	return ""
}

// runTool runs a program with some input, and returns its output. If it fails, the text is its error message.
func runTool(ctx context.Context, input string, command ...string) (string, error) {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	var said strings.Builder
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &said
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.Output()
	if err != nil {
		words := cmp.Or(output.OneLine(said.String()), err.Error())
		return words, fmt.Errorf("%s: %s", strings.Join(command, " "), words)
	}
	return string(out), nil
}

// quoteWords quotes and joins words for systemd or a crontab. percent is the escape for a percent sign there. The words
// must not contain the characters that bootOn refuses.
func quoteWords(words []string, percent string) string {
	return strings.ReplaceAll("'"+strings.Join(words, "' '")+"'", "%", percent)
}
