// Package verify is `backup --verify`: it finds out whether a recovery from an off-site store would work. It opens
// the newest backup of the swarm's state, and takes everything else from that: the sets, their stores, and the specs
// and secrets of their databases. It passes only if the backups have all of each service's own data (state.DataOf). It
// writes nothing, and runs nothing concurrently.
//
// Starting a database is left to Config.Start, which the leader passes to a node (agent/backup/scratch).
//
// Start with rehearsal.go, which has the steps of a run.
package verify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

const (
	remedyStore = "check the store's address, credentials and key, and whether something deletes its objects"
	remedyState = "write a new backup with `meshswarm backup --outside FILE`"
	remedyImage = "delete that object from the store if it is there, and upload it again with `meshswarm backup " +
		"--images`"
)

// Config describes a rehearsal.
type Config struct {
	// Store is the content of the file that describes the off-site store.
	Store []byte
	// Open decrypts a backup of the state.
	Open func(*secrets.Archive) (io.Reader, error)
	// Live returns the state of the running swarm, and is nil without one. It says only what the store should have,
	// because the store cannot show that its newest object has been deleted.
	Live func() state.View
	// Start starts a database on the volumes that fill sends. It may return without calling fill. If it is nil,
	// databases are only read.
	Start func(ctx context.Context, d Database, fill Fill) Outcome
	// Gaps returns the volumes and paths of a state that have no off-site backup, as the scheduler finds them.
	// ImageGaps returns the images, and is needed only with Live.
	Gaps, ImageGaps func(state.View) []state.BackupGap
	// Progress is told what is checked next, and what the rehearsal waits for. It is called on any goroutine.
	Progress func(string)
}

// Fill sends the restored files of a database to a sink.
type Fill = func(snapshot.Sink) error

type run struct {
	Config
	store *snapshot.OffSite
	// saved is the state in backup.
	backup snapshot.Backup
	saved  state.View
	// live is the state of the running swarm from before the checks, or nil.
	live *state.View
	// inspected has the sets with mounts of databases, by ID. The check of another set may need them, too.
	inspected map[string]*snapshot.Inspection
	// stop ends the rehearsal without a result.
	stop context.CancelCauseFunc
}

// Run rehearses a recovery. What is wrong with the backups is in the report, so an error means that there is none.
func Run(ctx context.Context, cfg Config) (api.Rehearsal, error) {
	store, err := snapshot.ParseOffSite(snapshot.ReadOnly(cfg.Store))
	if err != nil {
		return api.Rehearsal{}, fmt.Errorf("the off-site store: %w", err)
	}

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	ctx = snapshot.WithPatience(ctx, func(err error) { cfg.Progress("The store is busy: " + err.Error()) })

	r := &run{Config: cfg, store: store, stop: stop, inspected: map[string]*snapshot.Inspection{}}
	began := time.Now()
	report := api.Rehearsal{Store: store.String(), Began: began.UTC().Truncate(time.Second)}
	r.awaitArrivals(ctx)

	check := func(p api.Part, do func(*api.Part)) {
		if ctx.Err() != nil {
			return
		}
		r.Progress("Checking " + p.Title())
		began := time.Now()
		p.Result = api.PartRead
		do(&p)
		p.Seconds = seconds(time.Since(began))
		if !p.Time.IsZero() {
			p.AgeSeconds = seconds(max(began.Sub(p.Time), 0))
		}
		report.Parts = append(report.Parts, p)
	}

	var opened bool
	check(api.Part{Kind: api.PartState}, func(p *api.Part) { opened = r.checkCurrentState(ctx, p) })
	if opened {
		if b := r.saved.Cluster().Backups; b != nil && b.Images {
			check(api.Part{Kind: api.PartImages}, func(p *api.Part) { r.checkImages(ctx, p) })
		}
		for _, s := range offSiteSets(r.saved) {
			check(partOf(s), func(p *api.Part) { r.checkSet(ctx, s, p) })
		}
		r.reportGaps(&report)
	}

	report.Passed = report.FirstFailed() == nil
	report.Seconds = seconds(time.Since(began))
	return report, context.Cause(ctx)
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

// fail records a failure of a part. Only the first remedy is kept.
func fail(p *api.Part, remedy, format string, args ...any) {
	if p.Result != api.PartFailed {
		p.Result, p.Remedy, p.OnlyRead = api.PartFailed, remedy, ""
	}
	p.Failures = append(p.Failures, fmt.Sprintf(format, args...))
}

// stopIfBusy ends the rehearsal if an error comes from a store that has stayed busy, which says nothing about the
// backups. err may be nil.
func (r *run) stopIfBusy(err error) {
	if snapshot.IsBusy(err) {
		r.stop(fmt.Errorf("the rehearsal has no result, because the store is busy or does not answer: %w; try again "+
			"later", err))
	}
}

// checkState reads all backups of the swarm, and opens the newest that is intact. It reports whether there is one.
func (r *run) checkState(ctx context.Context, p *api.Part) (opened bool) {
	if !r.checkOwner(ctx, p) {
		return false
	}
	all, err := r.backups(ctx, p)
	r.stopIfBusy(err)
	if err != nil {
		fail(p, remedyStore, "list the backups: %v", err)
		return false
	}
	if len(all) == 0 {
		fail(p, remedyState, "%s has no backup of the swarm's state", r.store)
		return false
	}
	if r.live != nil && r.live.Cluster().Backups != nil {
		if last := r.live.Cluster().Backups.Last; all[0].Time.Before(last) {
			fail(p, remedyState, "the backup of %s is missing", stamp(last))
		}
	}
	for i, b := range all {
		data, err := r.store.ReadBackup(ctx, b)
		r.stopIfBusy(err)
		if err == nil && !opened {
			if err := r.open(data); err != nil {
				fail(p, "use the passphrase or key that the backups were set up with, or "+remedyState,
					"backup %s does not open: %v", b.ID, err)
				return false
			}
			opened, r.backup = true, b
			p.ID, p.Time, p.Bytes = b.ID, b.Time, int64(len(data))
		}
		switch {
		case err == nil, i > 0 && errors.Is(err, fs.ErrNotExist): // retention has removed it
		case opened:
			p.Notes = append(p.Notes, fmt.Sprintf("an older backup cannot be restored: %v", err))
		case i == 0:
			fail(p, "check the key in the store's file, or "+remedyState, "%v", err)
		}
	}
	return opened
}

// backups lists the backups of the running swarm, or else those of the swarm with the newest one.
func (r *run) backups(ctx context.Context, p *api.Part) ([]snapshot.Backup, error) {
	if r.live != nil {
		return r.store.BackupsOf(ctx, r.live.Cluster().ID)
	}
	all, err := r.store.Backups(ctx)
	own := slices.DeleteFunc(slices.Clone(all), func(b snapshot.Backup) bool { return b.Swarm != all[0].Swarm })
	if len(own) < len(all) {
		p.Notes = append(p.Notes, "the store has backups of several swarms, and only the one with the newest backup "+
			"was checked")
	}
	return own, err
}

// open loads a backup as `meshswarm restore` does.
func (r *run) open(data []byte) error {
	archive, about, err := backup.Open(bytes.NewReader(data))
	if err != nil {
		return err
	}
	content, err := r.Open(archive)
	if err != nil {
		return err
	}
	store := state.New()
	if err := store.Restore(content); err != nil {
		return err
	}
	r.saved = store.View()
	if c := r.saved.Cluster(); c == nil || c.ID != about.SwarmID {
		return fmt.Errorf("it holds no state of swarm %s", about.SwarmID)
	}
	return nil
}
