package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
)

// ErrLost is wrapped by errors about something that was written to a store, and is no longer there. A store
// without its directory or bucket has lost everything.
var ErrLost = errors.New("the store has lost")

// Confirm returns an error that wraps ErrLost if the repository lacks a snapshot and has none that is as recent, or if
// it lacks a pack that this Repository knows. It reads no blocks, and must not run during a copy or Prune.
func (r *Repository) Confirm(ctx context.Context, id string, taken time.Time) error {
	if err := r.confirmHeader(ctx, id, taken); err != nil {
		return err
	}

	r.mu.Lock()
	blocks := r.blocks
	r.mu.Unlock()
	if blocks == nil {
		return nil
	}
	return blocks.confirm(ctx)
}

func (r *Repository) confirmHeader(ctx context.Context, id string, taken time.Time) error {
	_, err := r.backend.get(ctx, r.headerName(id), 0, 1) // a listing costs ten times as much
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	headers, err := r.Snapshots(ctx)
	replacesIt := func(h Header) bool { return !h.Time.Before(taken) }
	if err != nil || slices.ContainsFunc(headers, replacesIt) {
		return err
	}
	return fmt.Errorf("%w snapshot %s", ErrLost, id)
}

// ConfirmBackup returns an error that wraps ErrLost if the store has no backup of a swarm from a time or later.
func (o *OffSite) ConfirmBackup(ctx context.Context, swarmID string, made time.Time) error {
	all, err := o.BackupsOf(ctx, swarmID)
	if err != nil || slices.ContainsFunc(all, func(b Backup) bool { return !b.Time.Before(made) }) {
		return err
	}
	return fmt.Errorf("%w the backup of %s", ErrLost, made.UTC().Format(time.RFC3339))
}
