package swarm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/docker/docker/client"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/internal/durable"
)

// PassphraseUsage is the help of --passphrase-file.
const PassphraseUsage = "File with the passphrase or key, - for standard input (default: ask on the terminal)"

const backupDescription = "With --outside instead of FILE, the swarm keeps backups in a bucket or directory: of " +
	"its state after each change, and\nof the volumes and writable paths of all services every hour. They " +
	"include the images that no registry has.\nRun it again to change the credentials, with the same key= line " +
	"and passphrase. To change those, use --stop first.\n" +
	"FILE gets a consistent snapshot of the services, networks, secrets, configs, nodes, join tokens and " +
	"the certificate\nauthority, but no volumes. Any manager can write it, even one that has lost the " +
	"others.\n`meshswarm restore` restores the swarm from either.\n" +
	"--verify reads the off-site backup, and starts its databases in scratch space, without a network. " +
	"With --outside and\n--passphrase-file, it reads the backup with your own keys instead, and needs no " +
	"swarm. It exits with 1 if it fails,\nas it does if the backup lacks data of a service that " +
	"`x-backup: false` does not exempt."

// BackupCommand is `backup`.
func BackupCommand(p *command.Program) *cli.Command {
	var from, offSite string
	var stop, volumes, images bool
	var verify verifyOptions
	return &cli.Command{
		Name: "backup", Usage: "Back up the swarm and its volumes off-site, or write its state to an encrypted file",
		ArgsUsage:   "FILE",
		Description: backupDescription,
		Flags: []cli.Flag{
			flags.String(&offSite, "outside", "Keep backups in the directory or bucket that this file describes"),
			flags.String(&from, "passphrase-file", PassphraseUsage),
			flags.Bool(&stop, "stop", "Stop making off-site backups"),
			flags.Bool(&volumes, "volumes", "Include the volumes in off-site backups, as new setups do; "+
				"=false leaves them out"),
			flags.Bool(&images, "images", "Include built and loaded images and large project paths in off-site "+
				"backups, as new setups do; =false leaves them out"),
			flags.Bool(&verify.now, "verify", "Rehearse a recovery from the off-site backup"),
			flags.String(&verify.every, "verify-every", "Rehearse at this interval, such as 7d; 0 ends the schedule"),
			flags.String(&verify.format, "format", `Format the report of --verify: "table" or "json"`),
		},
		Action: func(c *cli.Context) error {
			if verify.now || c.IsSet("verify-every") || c.IsSet("format") {
				verify.offSite, verify.passphrase = offSite, from
				return verifyBackups(c, p, verify)
			}
			files := 1
			var include api.BackupSetting
			if c.IsSet("volumes") {
				include.Volumes = &volumes
			}
			if c.IsSet("images") {
				include.Images = &images
			}
			if include.Images != nil && c.NArg() > 0 {
				return errors.New("--images takes no argument, and a backup in a file has no images: use " +
					"--outside, or `meshswarm image save`")
			}
			if include.Volumes != nil && c.NArg() > 0 {
				return errors.New("--volumes takes no argument, and a backup in a file has no volumes: use " +
					"--outside, or `meshswarm volume export`")
			}
			if stop || c.IsSet("outside") || include.Volumes != nil || include.Images != nil {
				files = 0
			}
			if err := command.ExactArgs(c, files); err != nil {
				return err
			}
			node, err := p.Client()
			switch {
			case err != nil:
				return err
			case stop && c.NumFlags() > 1:
				return errors.New("--stop cannot be combined with other flags")
			case stop:
				if err = api.New(node).StopBackups(c.Context); err == nil {
					fmt.Fprintln(p.Out, "The swarm backs up neither its state nor its volumes, except for services "+
						"with x-copies.outside. Existing backups are kept.")
				}
				return err
			case c.IsSet("outside"):
				return keepBackups(c.Context, p, node, offSite, from, include)
			case files == 0:
				return switchCoverage(c.Context, p, node, include)
			}
			return backUpToFile(c.Context, p, node, c.Args().First(), from)
		},
	}
}

// backUpToFile writes the swarm's state to path. from is the file with the passphrase.
func backUpToFile(ctx context.Context, p *command.Program, node *client.Client, path, from string) error {
	if err := checkReplaceable(path); err != nil {
		return err
	}
	if err := checkNotStack(ctx, node, path); err != nil {
		return err
	}
	lookup, cancel := context.WithTimeout(ctx, stackLookup) // a backup needs no leader
	defer cancel()
	file := project.KeyFile{Path: path, Remedy: "name a file", IsBackup: true}
	if err := project.RefuseMounted(lookup, p, node, file, existingKey(from)); err != nil {
		return err
	}
	key, _, err := newKey(ctx, p, node, from, nil)
	if err != nil {
		return err
	}
	about, err := fetchBackup(ctx, node, key, path)
	if err != nil {
		return err
	}
	fmt.Fprintf(p.Out, "The backup of swarm %s at index %d is in %s.\nIt can only be opened with the "+
		"passphrase or key: keep both, in different places.\n", about.SwarmID, about.Index, path)
	fmt.Fprintln(p.Out, "It has no volumes or images: `meshswarm backup --outside` also backs up those.")
	return nil
}

// existingKey describes a file with a key that the user has made.
func existingKey(path string) project.KeyFile {
	return project.KeyFile{Path: path, Remedy: "move it to a directory"}
}

// newKey asks for the passphrase, once the node has answered, and derives the backup's key. store is the content of an
// off-site store's file, or nil.
func newKey(
	ctx context.Context, p *command.Program, node *client.Client, from string, store []byte,
) (_ backup.Key, passphrase []byte, _ error) {
	if _, err := node.Ping(ctx); err != nil {
		return backup.Key{}, nil, err
	}
	secret, err := Passphrase(ctx, p, from, true)
	if err != nil {
		return backup.Key{}, nil, err
	}
	rememberPassphrase(p, from)
	key, err := backup.NewKey(secret)
	if err == nil && bytes.Contains(store, secret) {
		err = errors.New("the store's file contains the same key, and workers receive parts of that file: use " +
			"another key for backups")
	}
	return key, secret, err
}

// rememberPassphrase has this account's deploys and builds recognize the passphrase in a file, and in its copies.
func rememberPassphrase(p *command.Program, from string) {
	if from == "" || from == "-" {
		return
	}
	if err := keyfile.Remember(from); err != nil {
		fmt.Fprintf(p.Err, "warning: deploys will not recognize %s, so keep it out of your projects: %v\n", from, err)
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
	answer, err := api.New(node).Backup(ctx, body)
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

// Passphrase reads the backup's passphrase or key: from a file, or from the terminal without an echo. With twice it
// asks again on the terminal, because a typing error would make a new backup useless. It decodes no file, because
// existing backups are encrypted with its bytes, including a byte order mark.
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
	second, err := p.ReadSecret(ctx, "Enter it again: ")
	if err == nil && first != second {
		err = errors.New("the two entries do not match")
	}
	return []byte(first), err
}
