package swarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// planTime is how long the command waits for the leader to assign the volumes' backups.
const planTime = 3 * time.Second

const deletionWarning = "A node that uploads a volume gets the store's credentials, so it can delete all backups: " +
	"turn on versioning for the\nbucket, or take snapshots of the directory.\n"

// keepBackups sets up off-site backups. s has what the user has chosen to include.
func keepBackups(
	ctx context.Context, p *command.Program, node *client.Client, path, from string, s api.BackupSetting,
) error {
	store, file, err := snapshot.ReadOffSite(path)
	if errors.Is(err, snapshot.ErrKey) {
		return fmt.Errorf("%w\nOnly for a store without backups, make a key with `openssl rand -base64 32`", err)
	} else if err != nil {
		return err
	}
	if err := project.RefuseMounted(ctx, p, node, existingKey(path), existingKey(from)); err != nil {
		return err
	}
	key, passphrase, err := newKey(ctx, p, node, from, file)
	if err != nil {
		return err
	}
	how, err := key.Request()
	if err != nil {
		return err
	}
	s.Store, s.Key = string(file), how
	outcome, err := setStore(ctx, node, s, passphrase)
	switch {
	case err != nil:
		return err
	case outcome.ReadOnly:
		fmt.Fprintf(p.Out, "The swarm reads its backups from %s. It writes there after `meshswarm swarm take-over`.\n",
			store)
		return nil
	case outcome.Err != "":
		return fmt.Errorf("the first backup has failed, and the leader keeps trying: %s", outcome.Err)
	}
	fmt.Fprintf(p.Out, "The first backup of the swarm's state is in %s, and the leader adds one after each change.\n",
		store)
	printCoverage(ctx, p, node, outcome)
	fmt.Fprintf(p.Out, "A recovery needs %s and the passphrase or key: keep both, but not on the swarm's machines.\n",
		path)
	fmt.Fprintln(p.Out, "`meshswarm backup --verify` rehearses a recovery, and `--verify-every 7d` does so each week.")
	return nil
}

// setStore is setBackups for a setting with a store and a key. Only the command has the passphrase, so it checks that
// against the swarm's before anything changes.
func setStore(
	ctx context.Context, node *client.Client, s api.BackupSetting, passphrase []byte,
) (api.BackupOutcome, error) {
	s.CheckPassphrase = true
	outcome, err := setBackups(ctx, node, s)
	if err != nil || !outcome.Unchanged {
		return outcome, err
	}

	if backup.Rejects(outcome.Former, passphrase) {
		return api.BackupOutcome{}, errors.New("the swarm's backups have another passphrase or key, so the one " +
			"that you have put away would not open new ones: use the same, or run `meshswarm backup --stop` first")
	}

	s.CheckPassphrase = false
	return setBackups(ctx, node, s)
}

// switchCoverage includes volumes or images in the backups that are set up, or leaves them out.
func switchCoverage(ctx context.Context, p *command.Program, node *client.Client, s api.BackupSetting) error {
	outcome, err := setBackups(ctx, node, s)
	if err == nil {
		printCoverage(ctx, p, node, outcome)
	}
	return err
}

// setBackups refuses a swarm that is too old, whose leader would ignore a part of the setting, or accept another key.
func setBackups(ctx context.Context, node *client.Client, s api.BackupSetting) (api.BackupOutcome, error) {
	own := api.New(node)
	if _, err := own.Level(ctx); err != nil {
		return api.BackupOutcome{}, err
	}
	return own.KeepBackups(ctx, s)
}

// printCoverage says what is backed up, and what a recovery would lack.
func printCoverage(ctx context.Context, p *command.Program, node *client.Client, included api.BackupOutcome) {
	stats, err := settledStats(ctx, node)
	var uploaded []string
	for _, s := range stats.VolumeSets {
		if s.Policy.OffSite != "" {
			uploaded = append(uploaded, s.Members()...)
		}
	}
	if included.Volumes {
		fmt.Fprintln(p.Out, "The volumes and writable paths of all services are backed up, by default every hour. "+
			"Their nodes also keep the\nsnapshots, which takes disk space. `x-backup: false` leaves a service or a "+
			"mount out.")
	} else {
		fmt.Fprintln(p.Out, "Volumes are backed up only if their service has x-copies.outside. `meshswarm backup "+
			"--volumes` includes all of them.")
	}
	if included.Images {
		fmt.Fprintln(p.Out, "Built and loaded images and large project paths are uploaded after each deploy, each "+
			"layer once.")
	}
	if slices.ContainsFunc(stats.BackupGaps, isUploading) {
		fmt.Fprintln(p.Out, "Some are still being uploaded, and `meshswarm status` names them until they have arrived.")
		stats.BackupGaps = slices.DeleteFunc(stats.BackupGaps, isUploading)
	}
	if len(uploaded) > 0 {
		slices.Sort(uploaded)
		uploaded = slices.Compact(uploaded) // several nodes may each have their own
		fmt.Fprintf(p.Out, "Volumes with off-site backups (`meshswarm status` shows their ages): %s\n",
			health.OneLine(strings.Join(uploaded, ", ")))
	}
	if err != nil {
		fmt.Fprintf(p.Err, "WARNING: run `meshswarm status` to see what a recovery would lack: %v\n", err)
	}
	printGaps(p.Out, stats.BackupGaps)
	if included.Volumes || len(uploaded) > 0 {
		fmt.Fprint(p.Out, deletionWarning)
	}
}

// isUploading reports whether a gap will close without the user's help.
func isUploading(g state.BackupGap) bool { return api.Gap(g).IsArriving() }

// settledStats returns the statistics once volume sets and images follow the new setting, or after planTime.
func settledStats(ctx context.Context, node *client.Client) (api.Stats, error) {
	for began := time.Now(); ; {
		stats, err := api.New(node).Stats(ctx)
		settled := err == nil
		for _, g := range stats.BackupGaps {
			settled = settled && !isUploading(g)
		}
		if settled || time.Since(began) > planTime || ctxtime.Sleep(ctx, planTime/20) != nil {
			return stats, err
		}
	}
}
