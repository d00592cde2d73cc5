// Package rehearsal is `backup --verify`: it finds out whether a recovery from an off-site store would work. It opens
// the newest backup of the swarm's state, and takes everything else from that: the sets, their stores, and the specs
// and secrets of their databases. It writes nothing, and runs nothing concurrently.
//
// Starting a database is left to Config.Start, which the leader passes to a node (agent/internal/volume/scratch).
//
//	rehearsal.go  the run, and the swarm's state
//	images.go     the images that a backup names
//	volumes.go    a set of volumes
//	database.go   which databases a set has, and what a node needs to start one
package rehearsal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/backup"
	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/snapshot"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets"
)

const (
	remedyStore = "check the store's address, credentials and key, and whether something deletes its objects"
	remedyState = "write a new backup with `meshswarm backup --outside FILE`"
	remedyImage = "delete that object from the store if it is there, and upload it again with `meshswarm backup " +
		"--images`"
)

// stateLag is how long the leader may take to back up a change of the state.
const stateLag = 30 * time.Second

// Config describes a rehearsal.
type Config struct {
	// Store is the content of the file that describes the off-site store.
	Store []byte
	// Open decrypts a backup of the state.
	Open func(*secrets.Archive) (io.Reader, error)
	// Live is the state of the running swarm from before the rehearsal, or nil. It says only what the store should
	// have, because the store cannot show that its newest object has been deleted.
	Live *state.View
	// Start starts a database on the volumes that fill sends. It may return without calling fill. If it is nil,
	// databases are only read.
	Start func(ctx context.Context, d Database, fill Fill) Outcome
	// Gaps returns the volumes of a state that have no off-site backup, as the scheduler finds them.
	Gaps func(state.View) []state.BackupGap
	// Progress is told what is checked next.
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
}

// Run rehearses a recovery. What is wrong with the backups is in the report, so an error means that there is none.
func Run(ctx context.Context, cfg Config) (ownapi.Rehearsal, error) {
	store, err := snapshot.ParseOffSite(snapshot.ReadOnly(cfg.Store))
	if err != nil {
		return ownapi.Rehearsal{}, fmt.Errorf("the off-site store: %w", err)
	}
	r := &run{Config: cfg, store: store}
	began := time.Now()
	report := ownapi.Rehearsal{Store: store.String(), Began: began.UTC().Truncate(time.Second)}
	check := func(p ownapi.Part, do func(*ownapi.Part)) {
		r.Progress("Checking " + p.Title())
		began := time.Now()
		p.Result = ownapi.PartRead
		do(&p)
		p.Seconds = seconds(time.Since(began))
		if !p.Time.IsZero() {
			p.AgeSeconds = seconds(max(began.Sub(p.Time), 0))
		}
		report.Parts = append(report.Parts, p)
	}
	var opened bool
	check(ownapi.Part{Kind: ownapi.PartState}, func(p *ownapi.Part) { opened = r.checkCurrentState(ctx, p) })
	if opened {
		if b := r.saved.Cluster().Backups; b != nil && b.Images {
			check(ownapi.Part{Kind: ownapi.PartImages}, func(p *ownapi.Part) { r.checkImages(ctx, p) })
		}
		report.Omitted = r.unsavedImages()
		for _, s := range r.sets() {
			check(ownapi.Part{Kind: ownapi.PartVolumes, Name: s.Name()}, func(p *ownapi.Part) { r.checkSet(ctx, s, p) })
		}
		for _, g := range r.Gaps(r.saved) {
			report.Omitted = append(report.Omitted, "volume "+g.Name)
		}
	}
	report.Passed = report.FirstFailed() == nil
	report.Seconds = seconds(time.Since(began))
	return report, context.Cause(ctx)
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

// fail records a failure of a part. Only the first remedy is kept.
func fail(p *ownapi.Part, remedy, format string, args ...any) {
	if p.Result != ownapi.PartFailed {
		p.Result, p.Remedy, p.OnlyRead = ownapi.PartFailed, remedy, ""
	}
	p.Failures = append(p.Failures, fmt.Sprintf(format, args...))
}

// checkCurrentState is checkState that waits for a backup with all sets of the running swarm. Otherwise a rehearsal
// right after a deploy, or with a stale backup, would pass without their volumes.
func (r *run) checkCurrentState(ctx context.Context, p *ownapi.Part) (opened bool) {
	fresh := *p
	for began := time.Now(); ; *p = fresh {
		opened = r.checkState(ctx, p)
		if !opened || p.Result == ownapi.PartFailed {
			return opened
		}
		unknown := r.unknownSets()
		if len(unknown) == 0 {
			return true
		}
		if time.Since(began) > stateLag || ctxtime.Sleep(ctx, stateLag/15) != nil {
			fail(p, "see `meshswarm status` for why there is no newer one", "the newest backup, %s, does not know "+
				"that the store has %s", p.ID, strings.Join(unknown, ", "))
			return true
		}
	}
}

// checkState reads all backups of the swarm, and opens the newest that is intact. It reports whether there is one.
func (r *run) checkState(ctx context.Context, p *ownapi.Part) (opened bool) {
	all, err := r.backups(ctx, p)
	if err != nil {
		fail(p, remedyStore, "list the backups: %v", err)
		return false
	}
	if len(all) == 0 {
		fail(p, remedyState, "%s has no backup of the swarm's state", r.store)
		return false
	}
	if r.Live != nil {
		if last := r.Live.Cluster().Backups.Last; all[0].Time.Before(last) {
			fail(p, remedyState, "the backup of %s is missing", stamp(last))
		}
	}
	for i, b := range all {
		data, err := r.store.ReadBackup(ctx, b)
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
func (r *run) backups(ctx context.Context, p *ownapi.Part) ([]snapshot.Backup, error) {
	if r.Live != nil {
		return r.store.BackupsOf(ctx, r.Live.Cluster().ID)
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
