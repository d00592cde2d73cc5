package uploadcache

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/agent/api/delta/deltatest"
	"github.com/meshswarm/meshswarm/secrets"
)

var (
	project = deltatest.NewProject(200, 4000)
	archive = project.Tar(time.Unix(1_800_000_000, 0))
	web     = keyOf("shop", "ci", "web")
)

func keyOf(stack, owner, name string) Key {
	return Key{Stack: stack, Name: name, Owner: owner}
}

func newCache(t testing.TB) *Cache {
	seal, err := secrets.NewSealer(make([]byte, secrets.SealKeySize))
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{
		Dir: filepath.Join(t.TempDir(), "uploads"), Seal: seal, Logger: slog.New(slog.DiscardHandler),
		Room:       func() int64 { return math.MaxInt64 },
		LacksStack: func(name string) bool { return name == "gone" },
	})
}

func encode(t testing.TB, data []byte, base delta.Index) []byte {
	var sent bytes.Buffer
	if err := delta.Encode(&sent, delta.Key{}, deltatest.Archive(data), base); err != nil {
		t.Error(err)
	}
	return sent.Bytes()
}

func receive(c *Cache, key Key, sent []byte) ([]byte, error) {
	in := bufio.NewReader(bytes.NewReader(sent))
	header, err := delta.ReadHeader(in)
	if err != nil {
		return nil, err
	}
	u, err := c.Begin(key, header.Base)
	if err != nil {
		return nil, err
	}

	var got bytes.Buffer
	err = u.Decode(&got, in)
	return got.Bytes(), err
}

// send uploads as the command does, and returns the size of the delta that has arrived.
func send(t testing.TB, c *Cache, key Key, data []byte) int {
	t.Helper()
	sent := encode(t, data, c.Index(key))
	got, err := receive(c, key, sent)
	if errors.Is(err, ErrNoBase) {
		sent = encode(t, data, nil)
		got, err = receive(c, key, sent)
	}

	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("an archive of %d bytes arrived with %d, or with other ones: %v", len(data), len(got), err)
	}
	return len(sent)
}

func pathOf(c *Cache, key Key) string { return filepath.Join(c.cfg.Dir, key.fileName()) }

func TestWhoGetsABase(t *testing.T) {
	c := newCache(t)
	send(t, c, web, archive)
	send(t, c, keyOf("shop", "ci", "api"), []byte("later"))
	own, latest := c.Index(web), delta.Index{delta.ID([]byte("later"))}
	if len(own) < 100 {
		t.Fatalf("the index has %d chunks, want those of the whole archive", len(own))
	}

	for key, want := range map[Key]delta.Index{
		keyOf("shop", "ci", "new"):    latest,
		keyOf("shop", "other", "web"): nil,
		keyOf("shop", "", "web"):      nil,
		keyOf("sho", "ci", "web"):     nil,
		keyOf("", "ci", "web"):        nil,
	} {
		// The file system's clock may be too coarse to order the two entries.
		if err := os.Chtimes(pathOf(c, web), time.Time{}, time.Now().Add(-time.Minute)); err != nil {
			t.Fatal(err)
		}
		if got := c.Index(key); !slices.Equal(got, want) {
			t.Errorf("Index(%v) has %d chunks, want %d", key, len(got), len(want))
		}
		if _, err := receive(c, key, encode(t, archive, own)); !errors.Is(err, ErrNoBase) {
			t.Errorf("%v has used the base of %v: got %v, want ErrNoBase", key, web, err)
		}
	}
}

func TestEntryIsSealed(t *testing.T) {
	c := newCache(t)
	send(t, c, web, archive)
	stored, err := os.ReadFile(pathOf(c, web))
	if err != nil || bytes.Contains(stored, []byte("const v")) || bytes.Contains(stored, []byte("src/0/")) {
		t.Errorf("the entry has names or content in clear, or cannot be read: %v", err)
	}

	other := keyOf("blog", "ci", "web")
	if err := os.Rename(pathOf(c, web), pathOf(c, other)); err != nil {
		t.Fatal(err)
	}
	if got := c.Index(other); len(got) > 0 {
		t.Errorf("an entry opens in another stack, with %d chunks", len(got))
	}
}

// Whatever happens to an entry after its index was read, the upload is refused before any of it is used.
func TestLostBase(t *testing.T) {
	for name, damage := range map[string]func(stored []byte) []byte{
		"emptied":         func([]byte) []byte { return nil },
		"cut short":       func(b []byte) []byte { return b[:len(b)/2] },
		"a changed chunk": func(b []byte) []byte { b[len(b)/2]++; return b },
		"a changed table": func(b []byte) []byte { b[len(b)-30]++; return b },
	} {
		c := newCache(t)
		whole := send(t, c, web, archive)
		sent := encode(t, archive, c.Index(web))
		stored, err := os.ReadFile(pathOf(c, web))
		if err := errors.Join(err, os.WriteFile(pathOf(c, web), damage(stored), 0o600)); err != nil {
			t.Fatal(err)
		}

		if got, err := receive(c, web, sent); !errors.Is(err, ErrNoBase) || len(got) > 0 {
			t.Errorf("%s: got %d bytes and %v, want none and ErrNoBase", name, len(got), err)
		}
		if first, second := send(t, c, web, archive), send(t, c, web, archive); first != whole || second > 500 {
			t.Errorf("%s: the next uploads have %d and %d bytes, want %d and a few", name, first, second, whole)
		}
	}
}

func TestInterruptedUploadContinues(t *testing.T) {
	c := newCache(t)
	sent := encode(t, archive, nil)
	if _, err := receive(c, web, sent[:len(sent)*3/4]); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("got %v, want an unexpected end", err)
	}
	if got := send(t, c, web, archive); got > len(sent)/2 {
		t.Errorf("after three quarters of %d bytes, another %d were sent", len(sent), got)
	}

	_, _ = receive(c, web, sent[:len(sent)/4])
	if got := send(t, c, web, archive); got > 500 || len(c.list()) != 1 {
		t.Errorf("after a short attempt, %d bytes were sent and %d files are left, want a few and 1", got,
			len(c.list()))
	}
}

func TestLittleRoom(t *testing.T) {
	for _, room := range []int64{0, 100_000} {
		c := newCache(t)
		c.cfg.Room = func() int64 { return room }
		send(t, c, web, archive)
		send(t, c, web, archive)

		var size int64
		for _, file := range c.list() {
			size += file.Size()
		}
		if size < room/2 || size > room+room/100 {
			t.Errorf("with room for %d bytes, the cache has %d", room, size)
		}
	}
}

func TestUnwritableDirectory(t *testing.T) {
	c := newCache(t)
	if err := os.WriteFile(c.cfg.Dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	send(t, c, web, archive)
}

func TestConcurrentUploads(t *testing.T) {
	c := newCache(t)
	var all sync.WaitGroup
	for _, data := range [][]byte{archive, project.Edited().Tar(time.Now()), archive[:100_000]} {
		all.Go(func() {
			for i := range 6 {
				send(t, c, web, data)
				c.Sweep(int64(i / 4))
			}
		})
	}
	all.Wait()

	if files, drafts := len(c.list()), c.draftBytes.Load(); files > 1 || drafts != 0 {
		t.Errorf("%d files and %d bytes of drafts are left, want at most 1 and 0", files, drafts)
	}
}

func TestSweep(t *testing.T) {
	const day = 24 * time.Hour
	type file struct {
		age  time.Duration
		size int64
	}
	for _, c := range []struct {
		name   string
		files  map[string]file
		wanted int64
		want   string
	}{
		{"age", map[string]file{"a@": {13 * day, 1}, "b@": {15 * day, 1}, "@": {2 * day, 1}}, 0, "@ a@"},
		{"no stack", map[string]file{"gone@new": {time.Minute, 1}, "gone@old": {day, 1}}, 0, "gone@new"},
		{"drafts", map[string]file{"draft-1": {time.Minute, 1}, "draft-2": {day, 1}}, 100, "draft-1"},
		{"size", map[string]file{"a@": {day, 1 << 30}, "b@": {2 * day, 1 << 30}, "c@": {3 * day, 1}}, 0, "a@ b@"},
		{"a short disk", map[string]file{"a@": {day, 9}, "b@": {2 * day, 9}, "c@": {3 * day, 9}}, 10, "a@"},
	} {
		cache := newCache(t)
		cache.cfg.Dir = t.TempDir()
		for name, f := range c.files {
			path := filepath.Join(cache.cfg.Dir, name)
			err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, f.size))
			if err := errors.Join(err, os.Chtimes(path, time.Time{}, time.Now().Add(-f.age))); err != nil {
				t.Fatal(err)
			}
		}

		cache.Sweep(c.wanted)
		var left []string
		for _, file := range cache.list() {
			left = append(left, file.Name())
		}
		if got := strings.Join(left, " "); got != c.want {
			t.Errorf("%s: %q are left, want %q", c.name, got, c.want)
		}
	}
}

func FuzzEntry(f *testing.F) {
	c := newCache(f)
	send(f, c, web, []byte("archive"))
	stored, err := os.ReadFile(pathOf(c, web))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(stored)
	f.Add([]byte{0, 0, 0, 0})

	f.Fuzz(func(t *testing.T, stored []byte) {
		if err := os.WriteFile(pathOf(c, web), stored, 0o600); err != nil {
			t.Fatal(err)
		}
		send(t, c, web, []byte("archive"))
	})
}
