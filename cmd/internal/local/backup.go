package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/docker/docker/client"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/datadir"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

const passphraseUsage = "File with the passphrase or key, - for standard input (default: ask on the terminal)"

// BackupCommand is `backup`.
func BackupCommand(p *command.Program) *cli.Command {
	var from string
	return &cli.Command{
		Name: "backup", Usage: "Write the swarm's state, without volumes and images, to an encrypted file",
		ArgsUsage: "FILE",
		Description: "The file has the services, networks, secrets, configs, nodes, join tokens and the certificate " +
			"authority of one moment. It has neither the data in volumes nor images: save those separately.\n" +
			"`meshswarm restore` restores the swarm from it. Any manager can make a backup, even one that has " +
			"lost the others.",
		Flags: []cli.Flag{flags.String(&from, "passphrase-file", passphraseUsage)},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			path := c.Args().First()
			if err := checkReplaceable(path); err != nil {
				return err
			}
			if _, err := node.Ping(c.Context); err != nil {
				return err
			}
			secret, err := passphrase(c.Context, p, from, true)
			if err != nil {
				return err
			}
			key, err := agent.NewBackupKey(secret)
			if err != nil {
				return err
			}
			about, err := fetchBackup(c.Context, node, key, path)
			if err != nil {
				return err
			}
			fmt.Fprintf(p.Out, "The backup of swarm %s at index %d is in %s.\nIt can only be opened with the "+
				"passphrase or key: keep both, in different places.\n", about.SwarmID, about.Index, path)
			return nil
		}),
	}
}

// checkReplaceable refuses a path where a backup cannot be written: the new file replaces whatever has its name, even a
// link such as /dev/stdout.
func checkReplaceable(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file: name one to write to", path)
	}
	return nil
}

// fetchBackup writes the node's response to a temporary file, verifies all of it, and only then renames the file.
func fetchBackup(ctx context.Context, node *client.Client, key agent.BackupKey,
	path string) (about agent.Backup, err error) {
	body, err := key.Request()
	if err != nil {
		return about, err
	}
	answer, err := ownapi.New(node).Backup(ctx, body)
	if err != nil {
		return about, err
	}
	defer answer.Close()
	err = durable.Write(path, func(w io.Writer) error {
		if about, err = key.Check(io.TeeReader(answer, w)); err != nil {
			return fmt.Errorf("the node did not send all of the backup: %w", err)
		}
		return nil
	})
	return about, err
}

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
			flags.String(&from, "passphrase-file", passphraseUsage),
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
				func() ([]byte, error) { return passphrase(c.Context, p, from, false) })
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

// passphrase reads the backup's passphrase or key: from a file, or from the terminal without an echo. On the terminal
// it asks twice if a typing error would make the backup useless.
func passphrase(ctx context.Context, p *command.Program, from string, twice bool) ([]byte, error) {
	if from != "" && from != "-" {
		f, err := os.Open(from)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		text, err := io.ReadAll(io.LimitReader(f, command.MaxTypedKey+2))
		return []byte(p.CutKey(string(text))), err
	}
	f := output.File(p.In)
	asks := f != nil && term.IsTerminal(f.Fd())
	if !asks && from == "" {
		return nil, errors.New("there is no terminal to ask for the passphrase: name a file with --passphrase-file, " +
			"- for standard input")
	}
	first, err := p.ReadSecret(ctx, "Passphrase or key of the backup: ")
	if err != nil || !asks || !twice {
		return []byte(first), err
	}
	second, err := p.ReadSecret(ctx, "The same again: ")
	if err == nil && first != second {
		err = errors.New("the two are not the same")
	}
	return []byte(first), err
}
