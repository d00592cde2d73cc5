package local

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/swarm"
)

// RestoreCommand is `restore`.
func RestoreCommand(p *command.Program) *cli.Command {
	var from, offSite, id string
	dataDir := command.DefaultDataDir()
	return &cli.Command{
		Name: "restore", Usage: "Restore a swarm from a backup, with this machine's node as its manager",
		ArgsUsage: "FILE",
		Description: "Use it when all managers are lost. Afterwards, `meshswarm up` starts the node, which is new " +
			"and the only manager. The\n" +
			"other nodes return automatically if it has the address of a former manager. Changes after the " +
			"backup are lost.\nWith --outside instead of FILE, it takes the newest backup in that store,\n" +
			"except those of a swarm that an earlier recovery has replaced.",
		Flags: []cli.Flag{
			flags.String(&id, "backup", `With --outside: the ID of a backup to use instead of the newest, or "list"`),
			flags.String(&dataDir, "data-dir", "Data directory of the node"),
			flags.String(&offSite, "outside", "Read the backup from the directory or bucket that this file describes"),
			flags.String(&from, "passphrase-file", swarm.PassphraseUsage),
		},
		Action: func(c *cli.Context) error {
			in, path, storeFile, err := openBackup(c, p, offSite, id)
			if in == nil {
				return err
			}
			defer in.Close()
			if err := checkOwnDir(dataDir, c.IsSet("data-dir")); err != nil {
				return err
			}
			lock, err := nodelock.Lock(c.Context, dataDir, "")
			if err != nil {
				return err
			}
			defer lock.Close()
			about, err := agent.Restore(c.Context, dataDir, in, storeFile,
				func() ([]byte, error) { return swarm.Passphrase(c.Context, p, from, false) })
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			printRestored(p, about, dataDir)
			return nil
		},
	}
}

// openBackup returns the backup that the command names, its name, and for an off-site backup the content of the file
// that describes the store. With --backup list it prints the backups, and returns a nil reader and no error.
func openBackup(
	c *cli.Context, p *command.Program, offSite, id string,
) (_ io.ReadCloser, name string, storeFile []byte, _ error) {
	if !c.IsSet("outside") {
		if c.IsSet("backup") {
			return nil, "", nil, errors.New("--backup needs --outside")
		}
		if err := command.ExactArgs(c, 1); err != nil {
			return nil, "", nil, err
		}
		f, err := os.Open(c.Args().First())
		if err != nil {
			return nil, "", nil, err
		}
		return f, f.Name(), nil, nil
	}
	store, storeFile, err := snapshot.ReadOffSite(offSite)
	if err := cmp.Or(command.ExactArgs(c, 0), err); err != nil {
		return nil, "", nil, err
	}
	all, err := store.Backups(c.Context)
	if err != nil {
		return nil, "", nil, err
	}
	if len(all) == 0 {
		return nil, "", nil, fmt.Errorf("%s has no backups: `meshswarm backup --outside` makes them", store)
	}
	if (id == "" || id == "list") && hasSeveralSwarms(all) {
		if all, err = skipOtherKeys(c.Context, p, store, all); err != nil {
			return nil, "", nil, err
		}
	}
	i := slices.IndexFunc(all, func(b snapshot.Backup) bool { return b.ID == id || id == "" })
	switch {
	case id == "list":
		printBackups(p.Out, all)
		return nil, "", nil, nil
	case len(all) == 0:
		return nil, "", nil, fmt.Errorf("the key in %s opens none of the backups in %s", offSite, store)
	case i < 0:
		return nil, "", nil, fmt.Errorf("%s has no backup %s: --backup list shows them", store, id)
	case id == "" && hasSeveralSwarms(all):
		return nil, "", nil, fmt.Errorf("%s has backups of several swarms: choose one from --backup list", store)
	}
	data, err := store.ReadBackup(c.Context, all[i])
	if err != nil {
		return nil, "", nil, err
	}
	if id == "" {
		noteReplaced(p.Err, all)
	}
	warnOfImages(c.Context, p, store, all[i])
	return io.NopCloser(bytes.NewReader(data)), "backup " + all[i].ID, storeFile, nil
}

// printBackups lists backups in the order of snapshot.OffSite.Backups.
func printBackups(w io.Writer, all []snapshot.Backup) {
	latest := map[string]string{}
	for _, b := range all {
		latest[b.Swarm] = max(latest[b.Swarm], b.Generation)

		line := fmt.Sprintf("%s  %s  swarm %.8s", b.ID, b.Time.Local().Format(time.DateTime), b.Swarm)
		if b.Generation != latest[b.Swarm] {
			line += "  replaced"
		}
		fmt.Fprintln(w, line)
	}
}

// noteReplaced says so if a swarm that was replaced has written a newer backup than the first in all, as 0.6 does.
func noteReplaced(w io.Writer, all []snapshot.Backup) {
	i := slices.IndexFunc(all, func(b snapshot.Backup) bool { return b.Generation != all[0].Generation })
	if i >= 0 && all[i].Time.After(all[0].Time) {
		fmt.Fprintf(w, "note: skipping the newer backup %s, whose swarm was replaced by a recovery: --backup %[1]s "+
			"restores it\n", all[i].ID)
	}
}

func hasSeveralSwarms(all []snapshot.Backup) bool {
	return slices.ContainsFunc(all, func(b snapshot.Backup) bool { return b.Swarm != all[0].Swarm })
}

// skipOtherKeys returns the backups that have the store's key, and tells the user about the rest.
func skipOtherKeys(
	ctx context.Context, p *command.Program, store *snapshot.OffSite, all []snapshot.Backup,
) ([]snapshot.Backup, error) {
	own, others, err := store.SplitByKey(ctx, all)
	if len(others) == 0 {
		return own, err
	}
	fmt.Fprintf(p.Err, "note: skipping %d of %d backups, which have another key or are damaged\n",
		len(others), len(all))
	if len(own) > 0 && others[0].Time.After(own[0].Time) {
		fmt.Fprintf(p.Err, "warning: the newest backup with this key is from %s, but a skipped one is from %s: if the "+
			"swarm's key has changed, use the file with the newer key= line\n",
			own[0].Time.Local().Format(time.DateTime), others[0].Time.Local().Format(time.DateTime))
	}
	return own, nil
}

// warnOfImages names the images that a backup needs and lacks. The state is worth restoring without them.
func warnOfImages(ctx context.Context, p *command.Program, store *snapshot.OffSite, b snapshot.Backup) {
	images, err := store.Images(ctx, b)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a backup without images has no list
		fmt.Fprintf(p.Err, "warning: backup %s may lack images: %v\n", b.ID, err)
	}
	for _, image := range images {
		if image.Root == "" {
			fmt.Fprintf(p.Err, "warning: backup %s lacks the image %s, whose upload had not ended: after the "+
				"recovery, deploy its stack again, or run `meshswarm stack rollback`\n", b.ID,
				strings.Join(image.Names, ", "))
		}
	}
}

func printRestored(p *command.Program, about agent.Backup, dataDir string) {
	up := command.UpLine(dataDir)
	fmt.Fprintf(p.Out, `This machine holds swarm %s as it was on %s.

Start its manager, preferably at the address of a former one, where the other nodes look for it:

    %s --detach --advertise-addr ADDRESS

Then look at `+"`meshswarm node ls`"+`: former managers come back as workers; remove the nodes that are lost.
What was changed after the backup is lost; nodes removed and tokens rotated since then are valid again: remove and
rotate them again. `+"`meshswarm volume restore --all`"+` brings back the volumes of lost nodes.

The swarm only reads its off-site stores, runs no cron jobs and sends no notifications, and its tasks reach nothing
outside it, until one of its former nodes returns, or you run `+"`meshswarm swarm take-over`"+`.
In a drill, do not run that.
`, about.SwarmID, about.Time.Local().Format(time.RFC1123), up)
}
