package local

import (
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/datadir"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/swarm"
)

// RestoreCommand is `restore`.
func RestoreCommand(p *command.Program) *cli.Command {
	var from string
	dataDir := command.DefaultDataDir()
	return &cli.Command{
		Name: "restore", Usage: "Restore a swarm from a backup, with this machine's node as its manager",
		ArgsUsage: "FILE",
		Description: "Use it when all managers are lost. Afterwards, `meshswarm up` starts the node, which is new " +
			"and the only manager. The\n" +
			"other nodes return automatically if it has the address of a former manager. Changes after the " +
			"backup are lost.",
		Flags: []cli.Flag{
			flags.String(&dataDir, "data-dir", "Directory for what must survive a restart"),
			flags.String(&from, "passphrase-file", swarm.PassphraseUsage),
		},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			path := c.Args().First()
			in, err := os.Open(path)
			if err != nil {
				return err
			}
			defer in.Close()
			lock, err := datadir.Lock(c.Context, dataDir, "")
			if err != nil {
				return err
			}
			defer lock.Close()
			about, err := agent.Restore(c.Context, dataDir, in,
				func() ([]byte, error) { return swarm.Passphrase(c.Context, p, from, false) })
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			printRestored(p, about, dataDir)
			return nil
		},
	}
}

func printRestored(p *command.Program, about agent.Backup, dataDir string) {
	up := command.UpLine(dataDir)
	fmt.Fprintf(p.Out, `This machine holds swarm %s as it was on %s.

Start its manager, at best at the address of a former one, where the other nodes look for it:

    %s --advertise-addr ADDRESS

Then look at `+"`meshswarm node ls`"+`: former managers come back as workers; remove those that are lost (%s was the one
that made the backup). What was changed after the backup is lost; nodes removed and tokens rotated since then are valid
again: remove and rotate them again.
`, about.SwarmID, about.Time.Local().Format(time.RFC1123), up, about.NodeID)
}
