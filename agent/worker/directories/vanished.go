package directories

import (
	"context"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A disk that is not mounted leaves an empty directory at its mount point, and nothing below. A task would start empty
// there, so the Record remembers which directory had the files. A path has vanished if it is now another, empty
// directory, or is missing together with its file system. It has not if it was emptied or removed in place.

// isReplaced reports whether a path that had files is no longer the same, and shows no files. Unless it is Closed, it
// has then vanished.
func (e entry) isReplaced(found Found) bool {
	if e.ID == "" || found.Content == Filled || found.Content == Special {
		return false
	}
	if found.Content == Missing {
		return !slices.Contains(e.Above, found.ID)
	}
	return found.ID != e.ID
}

// identified returns an entry that remembers what was found, if that has files or may be getting its first.
func (e entry) identified(found Found) entry {
	e.ID, e.Above = "", nil

	expectsFiles := found.Content == Empty && e.isNew()
	if (found.mayHaveFiles() || expectsFiles) && !found.InMemory {
		e.ID, e.Above = found.ID, found.Above
	}
	return e
}

// Vanished returns a recorded path that has vanished, or "". It looks only at those that concern the caller. It needs
// no leader.
func (r *Record) Vanished(ctx context.Context, concerns func(path string) bool) (string, error) {
	all, err := r.read()
	if err != nil {
		return "", err
	}

	for _, e := range all {
		if e.ID == "" || !concerns(e.Path) {
			continue
		}

		if hasVanished, err := r.hasVanished(ctx, e); err != nil || hasVanished {
			return e.Path, err
		}
	}
	return "", nil
}

func (r *Record) hasVanished(ctx context.Context, e entry) (bool, error) {
	found := r.cfg.Look(e.Path)
	if !e.isReplaced(found) {
		return false, nil
	}
	if found.Content != Closed {
		return true, nil
	}

	isEmpty, err := r.cfg.IsEmpty(ctx, e.Path)
	if err != nil || isEmpty {
		return isEmpty, err
	}

	found.Content = Filled // as after a restore, or a copy to another disk
	r.renew(map[string]Found{e.Path: found})
	return false, nil
}

// GiveUp forgets the path with a state.PathVolume if it has vanished, so that its tasks start empty. It reports whether
// it had.
func (r *Record) GiveUp(ctx context.Context, volume string) (bool, error) {
	at, err := r.Vanished(ctx, func(path string) bool { return state.PathVolume(path) == volume })
	if at == "" || err != nil {
		return false, err
	}

	err = r.edit(func(all []entry) []entry {
		return slices.DeleteFunc(all, func(e entry) bool { return e.Path == at })
	})
	return err == nil, err
}
