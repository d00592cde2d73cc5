package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"
)

// Inspection is what an off-site store has of one set. It only reads, and is for one goroutine.
type Inspection struct {
	// Headers are the readable ones, the newest first.
	Headers []Header
	// Reach is the point to which the WAL takes the newest snapshot, and WALSize the bytes to replay on the way.
	Reach   WALPoint
	WALSize int64
	// Spans are the times that the WAL restores, and Gaps those that the retention promises in vain.
	Spans, Gaps []Span
	// Latest is the time of the latest snapshot or chunk of any run.
	Latest time.Time
	// Damage names what is missing or cannot be read.
	Damage []string

	keep       Retention
	repository *Repository // with the newest snapshot
	wal        *WAL
}

// Inspect reads the headers and manifests of a set's snapshots, the tables of its packs, and all its WAL. It checks
// that each block is listed in a pack, and leaves their content to Restore. The error is about the store as a whole.
func (o *OffSite) Inspect(ctx context.Context, set string, keep Retention) (*Inspection, error) {
	in, err := o.inspect(ctx, set, keep)
	if err == nil && len(in.Damage) > 0 { // the holder may have pruned between two listings
		return o.inspect(ctx, set, keep)
	}
	return in, err
}

func (o *OffSite) inspect(ctx context.Context, set string, keep Retention) (*Inspection, error) {
	in := &Inspection{keep: keep}
	for _, k := range []Keying{OwnKey, SharedKey} {
		dir := o.dirOf(set, k)
		r := openSet(onlyReading(o.backend), set, dir, o.keyOf(dir))
		headers, unreadable, err := r.list(ctx)
		if err != nil {
			return nil, err
		}
		for _, name := range unreadable {
			in.Damage = append(in.Damage, fmt.Sprintf("the header %s cannot be read", name))
		}
		if len(headers) > 0 && (in.Headers == nil || NewestFirst(headers[0], in.Headers[0]) < 0) {
			in.Headers, in.repository = headers, r
		}
	}
	if in.Headers == nil {
		return in, nil
	}
	for _, h := range in.Headers {
		in.notice(h.Time)
	}
	if err := in.checkManifests(ctx); err != nil {
		return nil, err
	}
	return in, in.checkWAL(ctx)
}

func (in *Inspection) notice(t time.Time) {
	if t.After(in.Latest) {
		in.Latest = t
	}
}

// checkManifests describes the first snapshot that cannot be restored, and lists the others, which mostly share its
// damage.
func (in *Inspection) checkManifests(ctx context.Context) error {
	var store *blockStore
	var harmed []string
	for i, h := range in.Headers {
		if i == 0 || h.Epoch != in.Headers[i-1].Epoch {
			var err error
			if store, err = in.repository.store(ctx, h.Epoch); err != nil {
				return err
			}
		}
		lacking, err := store.mark(&h, store.feed(ctx))
		if errors.Is(err, ErrDamaged) {
			lacking = fmt.Errorf("the manifest of %w", err)
		} else if err != nil {
			return err
		}
		if lacking == nil {
			continue
		}
		if harmed == nil {
			in.Damage = append(in.Damage, fmt.Sprintf("%v; %s", lacking, store.culprit()))
		}
		harmed = append(harmed, h.ID)
	}
	in.repository.cachedStore(in.Headers[0].Epoch) // so that Restore and List do not use the pack index
	if len(harmed) > 1 {
		in.Damage = append(in.Damage, "these snapshots cannot be restored either: "+strings.Join(harmed[1:], ", "))
	}
	return nil
}

// culprit names the pack because of which a block is missing. Nothing records the name of a pack that is gone.
func (s *blockStore) culprit() string {
	packs, _ := s.index.list()
	for _, p := range packs {
		if p.unread {
			return fmt.Sprintf("the index at the end of the pack %s cannot be read", p.name)
		}
		if p.damaged {
			return fmt.Sprintf("the pack %s is damaged", p.name)
		}
	}
	return "a pack is missing from " + s.prefix
}

func (in *Inspection) checkWAL(ctx context.Context) (err error) {
	if in.wal, err = OpenWAL(ctx, in.repository, in.Headers); err != nil {
		return err
	}
	for _, run := range slices.Sorted(maps.Keys(in.wal.runs)) {
		if err := in.checkRun(ctx, run); err != nil {
			return err
		}
	}
	in.Spans, err = Spans(ctx, in.repository, in.Headers)
	in.Gaps = in.keep.Gaps(in.Headers, in.Spans)
	return err
}

// checkRun reads a run from the first of its snapshots on, and notes its first damage.
func (in *Inspection) checkRun(ctx context.Context, run string) error {
	var starts []int64
	for _, h := range in.Headers {
		if h.Run() == run {
			starts = append(starts, h.WAL.Index)
		}
	}
	if len(starts) == 0 {
		return nil
	}
	objects := in.wal.runs[run]
	objects = objects[firstWith(objects, slices.Min(starts)):]
	newest := &in.Headers[0]
	end := WALPoint{Index: objects[0].first} // retention removes the WAL of older snapshots from its beginning
	if newest.Run() == run && newest.WAL.Index < end.Index {
		end = WALPoint{newest.WAL.Index, newest.Time}
	}
	for _, o := range objects {
		// After a long outage the WAL continues from a later snapshot, which stays while that time is promised.
		began := time.Unix(0, o.nanos)
		followsNewest := newest.Run() == run && o.first > newest.WAL.Index
		isNeeded := followsNewest || in.keep.Now.Sub(began) < in.keep.Keep.promise()
		if o.first > end.Index && isNeeded && !slices.Contains(starts, o.first) {
			in.Damage = append(in.Damage, fmt.Sprintf("the WAL from %s to %s is missing, before %s",
				end.Time.UTC().Format(time.RFC3339), began.UTC().Format(time.RFC3339), in.repository.walName(o)))
			return nil
		}
		chunks, err := in.repository.readWholeWAL(ctx, o)
		if errors.Is(err, fs.ErrNotExist) { // retention has just removed it; the second inspection lists again
			err = damaged("%s has disappeared", in.repository.walName(o))
		}
		if errors.Is(err, ErrDamaged) {
			in.Damage = append(in.Damage, "the WAL: "+err.Error())
			return nil
		} else if err != nil {
			return err
		}
		for _, c := range chunks {
			if c.index() < end.Index {
				continue
			}
			end = c.end()
			in.notice(end.Time)
			if newest.Run() == run && c.index() >= newest.WAL.Index {
				in.extend(c)
			}
		}
	}
	return nil
}

// extend adds a chunk to the WAL of the newest snapshot.
func (in *Inspection) extend(c chunk) {
	data, _ := c.data() // Restore reports a chunk that does not decompress
	in.WALSize += int64(len(data))
	if c.time().After(in.Headers[0].Time) {
		in.Reach = c.end()
	}
}

// readWholeWAL is readWAL for an off-site object, which is written at once, so that a torn end is damage.
func (r *Repository) readWholeWAL(ctx context.Context, o walObject) ([]chunk, error) {
	chunks, err := r.readWAL(ctx, o)
	if err != nil {
		return nil, err
	}
	size := int64(len(r.sealer.appendChunks(nil, chunks, r.walName(o))))
	if len(chunks) == 0 || chunks[0].index() != o.first || size != o.size {
		return nil, damaged("%s cannot be read to its end", r.walName(o))
	}
	return chunks, nil
}

// Restore sends the newest snapshot to sink, with its WAL up to Reach, like the function Restore. There must be a
// snapshot.
func (in *Inspection) Restore(ctx context.Context, names map[string]string, sink Sink) error {
	h := &in.Headers[0]
	err := Restore(ctx, in.repository, h.ID, names, in.wal.Overlay(ctx, h, in.Reach, names, sink))
	if _, isBlock := errors.AsType[missingError](err); isBlock {
		return fmt.Errorf("%w; %s", err, in.repository.cachedStore(h.Epoch).culprit())
	}
	return err
}

// List calls visit for each entry of the newest snapshot.
func (in *Inspection) List(ctx context.Context, visit func(*Entry)) error {
	return Restore(ctx, in.repository, in.Headers[0].ID, nil, Lister(visit))
}
