package swarm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/docker/docker/client"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/backup"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

// PassphraseUsage is the help of --passphrase-file.
const PassphraseUsage = "File with the passphrase or key, - for standard input (default: ask on the terminal)"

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
		Flags: []cli.Flag{flags.String(&from, "passphrase-file", PassphraseUsage)},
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
			secret, err := Passphrase(c.Context, p, from, true)
			if err != nil {
				return err
			}
			key, err := backup.NewKey(secret)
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
func fetchBackup(ctx context.Context, node *client.Client, key backup.Key,
	path string) (about backup.Header, err error) {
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

// Passphrase reads the backup's passphrase or key: from a file, or from the terminal without an echo. On the terminal
// it asks twice if a typing error would make the backup useless.
func Passphrase(ctx context.Context, p *command.Program, from string, twice bool) ([]byte, error) {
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
