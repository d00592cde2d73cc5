// Package uploadcache keeps the last version of each build context and project path that a command has sent to this
// node, as the base for the next delta (agent/api/delta).
//
// It is only a cache. Nothing is synced to disk, and an entry that is missing, replaced or damaged makes the command
// send everything. Each entry is one file (entry.go), which is sealed, never changed, and replaced by renaming. An
// upload holds its base open, so uploads and Sweep need no locks, not even between the two agents of an upgrade.
//
// Entries are separate for each stack and each owner: an upload can copy from its base whatever that contains.
package uploadcache

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/secrets"
)

const (
	// maxBytes and maxEntries limit the finished entries. Those in progress may together take another maxDraftBytes. Of
	// a larger archive, only the beginning is kept.
	maxBytes      = 2 << 30
	maxEntries    = 1000
	maxDraftBytes = 1 << 30

	// maxAge is how long an entry stays after its upload.
	maxAge = 14 * 24 * time.Hour
	// maxOrphanAge is that time if the entry's stack does not exist: a first deploy uploads before it creates the
	// stack. It also applies to what a crash has left of a draft.
	maxOrphanAge = time.Hour

	// An entry's file is named STACK@OWNER@NAME, with hashes for the last two. A draft's name has no separator.
	separator = "@"
)

// Config is what a Cache needs.
type Config struct {
	// Dir is created when it is needed.
	Dir  string
	Seal *secrets.Sealer
	// Room returns how many bytes the disk can spare.
	Room func() int64
	// LacksStack reports whether a stack is known not to exist.
	LacksStack func(name string) bool
	Logger     *slog.Logger
}

// Cache is safe for concurrent use.
type Cache struct {
	cfg Config
	// draftBytes is the size of all entries in progress.
	draftBytes atomic.Int64
}

// New returns a Cache.
func New(cfg Config) *Cache {
	cfg.Logger = cfg.Logger.With("component", "uploads")
	return &Cache{cfg: cfg}
}

// Key names an entry. The caller has checked that Stack is empty or a stack's name, and that the owner may use it.
type Key struct {
	delta.Key
	// Owner is a deployer's name, and empty for admins.
	Owner string
}

// prefix begins the file names of all entries with the key's stack and owner.
func (k Key) prefix() string { return k.Stack + separator + shortHash(k.Owner) + separator }

func (k Key) fileName() string { return k.prefix() + shortHash(k.Name) }

func shortHash(text string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(text))) }

// Index returns the index of the base for an upload. It is empty if there is none.
func (c *Cache) Index(key Key) delta.Index {
	base := c.openBase(key)
	if base == nil {
		return nil
	}
	defer base.close()
	return base.index
}

// openBase opens the entry with a key, or returns nil. For a new name, it takes the owner's latest entry in the stack,
// because services often share their context.
func (c *Cache) openBase(key Key) *entry {
	name := ""
	for _, file := range c.list() {
		isLatest := name == "" && strings.HasPrefix(file.Name(), key.prefix())
		if isLatest || file.Name() == key.fileName() {
			name = file.Name()
		}
	}
	if name == "" {
		return nil
	}

	base, err := openEntry(filepath.Join(c.cfg.Dir, name), c.cfg.Seal)
	if err != nil {
		c.discard(name, err)
		return nil
	}
	return base
}

// discard removes an entry that cannot be used.
func (c *Cache) discard(name string, cause error) {
	if c.remove(name) {
		c.cfg.Logger.Warn("discarded a cached upload", "file", name, "err", cause)
	}
}

// remove reports whether it has removed a file. If it fails, the next sweep tries again.
func (c *Cache) remove(name string) bool { return os.Remove(filepath.Join(c.cfg.Dir, name)) == nil }

// list returns the files, the latest first. What cannot be read is not in the cache.
func (c *Cache) list() []fs.FileInfo {
	entries, _ := os.ReadDir(c.cfg.Dir)
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			files = append(files, info)
		}
	}

	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	return files
}

// Sweep removes the entries that have expired or exceed the limits. It then removes the oldest ones, until it has freed
// at least wanted bytes.
func (c *Cache) Sweep(wanted int64) {
	var kept []fs.FileInfo
	var size int64
	for _, file := range c.list() {
		stack, _, isEntry := strings.Cut(file.Name(), separator)
		isOrphan := !isEntry || (stack != "" && c.cfg.LacksStack(stack))
		age := time.Since(file.ModTime())
		hasExpired := age > maxAge || (isOrphan && age > maxOrphanAge)
		if hasExpired && c.remove(file.Name()) {
			wanted -= file.Size()
		} else if isEntry {
			kept = append(kept, file)
			size += file.Size()
		}
	}

	for i, file := range slices.Backward(kept) {
		if wanted <= 0 && size <= maxBytes && i < maxEntries {
			return
		}
		c.remove(file.Name())
		wanted -= file.Size()
		size -= file.Size()
	}
}
