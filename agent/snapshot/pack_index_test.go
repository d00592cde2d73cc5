package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
)

// direct is a backend that reads and writes the objects of a bucket without requests.
type direct struct {
	backend
	bucket *snapshottest.Bucket
}

func (d direct) put(_ context.Context, name string, data []byte) error {
	d.bucket.Put(name, data)
	return nil
}

func (d direct) get(_ context.Context, name string, offset, length int64) ([]byte, error) {
	data, found := d.bucket.Get(name)
	if !found {
		return nil, fs.ErrNotExist
	}
	return data[offset:][:length], nil
}

// directStore returns the blocks of the first epoch, as a holder has them whose reads and writes are no traffic.
func directStore(t testing.TB, b *snapshottest.Bucket) (*Repository, *blockStore) {
	t.Helper()
	r := holderOf(t, b)
	r.backend = direct{r.backend, b}
	s, err := r.store(t.Context(), 1)
	check(t, err)
	return r, s
}

// addPacks adds packs with tiny blocks, and returns the hashes of those.
func addPacks(t testing.TB, s *blockStore, packs, blocks int) (hashes []Hash) {
	t.Helper()
	out := packer{store: s}
	for range packs {
		for range blocks {
			h, err := out.addData(t.Context(), []byte(randomName(8)))
			check(t, err)
			hashes = append(hashes, h)
		}
		check(t, out.flush(t.Context()))
	}
	return hashes
}

// bucketWithPacks returns a store with one large file, in packs of the given number of blocks, and as many snapshots as
// the default retention keeps. Its tables and its manifest have their real sizes. The blocks are too short to restore.
func bucketWithPacks(t testing.TB, packs, blocks int) *snapshottest.Bucket {
	t.Helper()
	b, holder := snapshottest.NewBucket(t), newDir(t)
	offSite, store := directStore(t, b)
	hashes := addPacks(t, store, packs, blocks)

	w, err := holder.NewWriter(t.Context(), "")
	check(t, err)
	defer w.Close()
	isStored := w.has
	w.has = func(h Hash) bool { return store.index.has(h) || isStored(h) }

	check(t, w.Entry(&Entry{Path: "v", Type: Dir}))
	check(t, w.Entry(&Entry{Path: "v/table", Type: File, Size: int64(len(hashes)) * BlockSize}))
	for i, hash := range hashes {
		check(t, w.note(item{index: int64(i), hash: hash}, nil))
	}
	check(t, w.End())
	h, err := w.Commit(header(1, noon))
	check(t, err)

	copyTo(t, offSite, holder, h.ID)
	for range 17 {
		h.ID = randomName(6)
		check(t, offSite.writeHeader(t.Context(), &h))
	}
	check(t, store.updatePackIndex(t.Context()))

	b.Traffic()
	return b
}

func TestRequestsForManyPacks(t *testing.T) {
	blocks := packSize / BlockSize
	if testing.Short() {
		blocks = 1
	}
	b := bucketWithPacks(t, 10000, blocks)

	entries := 0
	check(t, restoreNewest(t.Context(), storeIn(t, b), Lister(func(*Entry) { entries++ })))

	got := b.Traffic()
	t.Logf("%+v", got)
	if entries != 2 || got.Requests > 50 {
		t.Errorf("listed %d entries with %d requests, want 2 with at most 50", entries, got.Requests)
	}
}

// indexedStore is a bucket whose snapshots have each added a pack, and whose holder has pruned after each.
type indexedStore struct {
	*snapshottest.Bucket
	t             *testing.T
	node, offSite *Repository
	seeds         []uint64
}

func newIndexedStore(t *testing.T) *indexedStore {
	b := snapshottest.NewBucket(t)
	s := &indexedStore{Bucket: b, t: t, node: newDir(t), offSite: holderOf(t, b)}
	for range fewPacks + 2 {
		s.grow(1)
		check(t, s.prune(1))
	}

	if len(s.Names("index/")) != 1 {
		t.Fatalf("the pack index has the objects %v, want one", s.Names("index/"))
	}
	return s
}

// grow uploads a snapshot with one more block.
func (s *indexedStore) grow(epoch uint64) {
	s.seeds = append(s.seeds, rand.Uint64())
	copyTo(s.t, s.offSite, s.node, commit(s.t, s.node, database(s.seeds...), header(epoch, noon)).ID)
}

func (s *indexedStore) prune(epoch uint64) error {
	return s.offSite.Prune(s.t.Context(), Retention{Epoch: epoch, Now: noon})
}

// wantWhole restores the newest snapshot with read-only access.
func (s *indexedStore) wantWhole() {
	s.t.Helper()
	s.Traffic()

	got := newModel()
	check(s.t, restoreNewest(s.t.Context(), storeIn(s.t, s.Bucket), got))
	wantSame(s.t, got, database(s.seeds...))

	if changes := s.Traffic().Changes; changes > 0 {
		s.t.Errorf("a restore has made %d changes", changes)
	}
}

// wantCurrent checks that the pack index has the true tables of all but a few packs, and no useless object.
func (s *indexedStore) wantCurrent() {
	s.t.Helper()
	store := holderOf(s.t, s.Bucket).cachedStore(1)
	left := s.Names("packs/")

	for _, name := range s.Names("index/") {
		stored, _ := s.Get(name)
		packs, err := store.readIndexObject(s.t.Context(), name, int64(len(stored)))
		check(s.t, err)

		before := len(left)
		for _, p := range packs {
			left = slices.DeleteFunc(left, func(name string) bool { return name == store.prefix+p.name })
		}
		if len(left) == before {
			s.t.Errorf("%s has no table that is needed", name)
		}
	}
	if len(left) > fewPacks {
		s.t.Errorf("the pack index lacks %d packs, want at most %d", len(left), fewPacks)
	}
}

// change replaces an object with the result of edit, which gets a copy.
func (s *indexedStore) change(name string, edit func([]byte) []byte) {
	stored, _ := s.Get(name)
	s.Put(name, edit(bytes.Clone(stored)))
}

func flipNearEnd(data []byte) []byte {
	data[len(data)-10] ^= 1
	return data
}

// withoutIndex is a backend through which a holder neither sees nor changes the pack index, like one of 0.6.
type withoutIndex struct{ backend }

func (b withoutIndex) list(ctx context.Context, prefix string) (map[string]int64, error) {
	if strings.HasPrefix(prefix, "index/") {
		return nil, nil
	}
	return b.backend.list(ctx, prefix)
}

func (b withoutIndex) put(ctx context.Context, name string, data []byte) error {
	if strings.HasPrefix(name, "index/") {
		return nil
	}
	return b.backend.put(ctx, name, data)
}

func TestPackIndexIsOnlyCache(t *testing.T) {
	for name, harm := range map[string]func(s *indexedStore, object string){
		"missing": func(s *indexedStore, object string) { s.Delete(object) },
		"damaged": func(s *indexedStore, object string) { s.change(object, flipNearEnd) },
		"empty":   func(s *indexedStore, object string) { s.Put(object, nil) },
		"under another name": func(s *indexedStore, object string) {
			stored, _ := s.Get(object)
			s.Put(object+"0", stored)
			s.Delete(object)
		},
		"0.6 has added and pruned packs": func(s *indexedStore, _ string) {
			s.offSite = holderOf(s.t, s.Bucket)
			s.offSite.backend = withoutIndex{s.offSite.backend}
			s.seeds = s.seeds[:1]
			for range fewPacks + 2 {
				s.grow(1)
			}
			check(s.t, s.prune(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newIndexedStore(t)
			harm(s, s.Names("index/")[0])
			s.wantWhole()

			s.offSite = holderOf(t, s.Bucket)
			check(t, s.prune(1))
			s.wantCurrent()
			s.wantWhole()
		})
	}
}

func TestWrongPackIndexLosesNothing(t *testing.T) {
	s := newIndexedStore(t)
	object, sealer := s.Names("index/")[0], s.offSite.sealer
	s.change(object, func(stored []byte) []byte {
		packs, err := parsePackIndex(sealer.open(stored, object))
		check(t, err)

		raw := []byte(packIndexMagic)
		for _, p := range packs {
			p.table = p.table[rowSize:]
			raw = p.append(raw)
		}
		return sealer.seal(nil, raw, object)
	})
	s.wantWhole()

	// The same repository reads, and then prunes.
	s.offSite = holderOf(t, s.Bucket)
	check(t, Restore(t.Context(), s.offSite, ids(t, s.offSite)[0], nil, Lister(func(*Entry) {})))
	check(t, s.prune(1))
	s.Delete(object)
	s.wantWhole()
}

// The pack index must not hide a damaged table, because a reader without it would miss the blocks.
func TestPackIndexHidesNoDamage(t *testing.T) {
	s := newIndexedStore(t)
	_, oldest := s.offSite.blocks.index.find(sha256.Sum256(noise(s.seeds[0], BlockSize)))
	s.change(oldest, flipNearEnd)

	in, err := storeIn(t, s.Bucket).Inspect(t.Context(), "set", Retention{})
	check(t, err)
	if !strings.Contains(fmt.Sprint(in.Damage), oldest) {
		t.Errorf("the inspection has found %q, want the pack %s", in.Damage, oldest)
	}

	s.offSite = holderOf(t, s.Bucket)
	s.grow(1)
	for _, name := range s.Names("index/") {
		s.Delete(name)
	}
	s.wantWhole()
}

// A node that has restored a volume becomes its holder, and must not keep a second index for as long as it runs.
func TestHolderDropsReadersIndex(t *testing.T) {
	s := newIndexedStore(t)
	s.offSite = holderOf(t, s.Bucket)
	check(t, Restore(t.Context(), s.offSite, ids(t, s.offSite)[0], nil, newModel()))
	if s.offSite.reading == nil {
		t.Fatal("the restore has not used the pack index")
	}

	s.grow(2)
	if s.offSite.reading != nil {
		t.Error("after an upload, the repository still has the index of its restore")
	}
}

func TestPackIndexOfFormerEpochGoes(t *testing.T) {
	s := newIndexedStore(t)
	s.grow(2)
	for _, id := range ids(t, s.offSite)[1:] {
		s.Delete(s.offSite.headerName(id))
	}

	s.offSite = holderOf(t, s.Bucket)
	check(t, s.prune(2))
	if got := s.Names("index/"); len(got) != 1 || path.Base(path.Dir(got[0])) != "2" {
		t.Errorf("the pack index has the objects %v, want one of epoch 2", got)
	}
	s.wantWhole()
}

func TestReplacedSwarmLeavesPackIndex(t *testing.T) {
	s := newIndexedStore(t)
	s.change(s.Names("index/")[0], flipNearEnd)
	successor, err := ParseOffSiteOf([]byte(s.File), "swarm", third)
	check(t, err)
	check(t, successor.Claim(t.Context()))
	replaced, err := ParseOffSiteOf([]byte(s.File), "swarm", second)
	check(t, err)
	store, err := replaced.Open("set").store(t.Context(), 1)
	check(t, err)
	s.Traffic()

	err = store.updatePackIndex(t.Context())
	if changes := s.Traffic().Changes; !errors.Is(err, ErrReplaced) || changes > 0 {
		t.Errorf("the update gave %v after %d changes, want ErrReplaced and none", err, changes)
	}
}

func TestPackIndexIsCheapToKeep(t *testing.T) {
	const added, blocks = 100, 4
	b := snapshottest.NewBucket(t)
	_, filling := directStore(t, b)
	addPacks(t, filling, 1000, blocks)
	check(t, filling.updatePackIndex(t.Context()))

	store, err := holderOf(t, b).store(t.Context(), 1)
	check(t, err)
	check(t, store.updatePackIndex(t.Context()))
	b.Traffic()
	check(t, store.updatePackIndex(t.Context()))
	if got := b.Traffic(); got.Requests > 0 {
		t.Errorf("an update without changes has made %d requests, want none", got.Requests)
	}

	var uploaded int64
	objects := 0
	for range added {
		addPacks(t, store, 1, blocks)
		b.Traffic()
		check(t, store.updatePackIndex(t.Context()))
		uploaded += b.Traffic().Up
		objects = max(objects, len(b.Names("index/")))
	}

	const limit = 12 * added * blocks * rowSize
	t.Logf("uploaded %d bytes, and had up to %d objects", uploaded, objects)
	if uploaded > limit || objects > 5 {
		t.Errorf("uploaded %d bytes and had %d objects, want at most %d and 5", uploaded, objects, limit)
	}
}

func smallPackIndex() []byte {
	table := []row{{Hash{1}, place{length: 100}}, {Hash{2}, place{length: 65600}}}
	raw := []byte(packIndexMagic)
	raw = indexedPack{"0123456789abcdef0123456789abcdef", 66000, appendTable(nil, table)}.append(raw)
	return indexedPack{"fedcba9876543210fedcba9876543210", 300, appendTable(nil, table[:1])}.append(raw)
}

func FuzzPackIndex(f *testing.F) {
	f.Add(smallPackIndex())
	f.Add([]byte(packIndexMagic))
	f.Fuzz(func(t *testing.T, raw []byte) {
		packs, err := parsePackIndex(raw)
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("got %v, want ErrDamaged", err)
		}

		for _, p := range packs {
			table, _ := parseTable(p.table, p.size)
			for _, r := range table {
				if r.length == 0 || int64(r.end()) > p.size {
					t.Errorf("a pack of %d bytes has a block at %+v", p.size, r.place)
				}
			}
		}
	})
}
