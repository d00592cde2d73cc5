package engine

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPruneCaches(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		limit int64
		since time.Time
		kept  string
	}{
		"enough space":          {limit: 300, kept: "new old older"},
		"the least recent goes": {limit: 299, kept: "new old"},
		"unused for too long":   {limit: 300, since: now.Add(-time.Minute), kept: "new"},
		"all":                   {},
	} {
		r := &runner{runtimes: &runtimes{dir: engineDir(t.TempDir())}, log: slog.Default()}
		err := os.Mkdir(r.runtimes.dir.path("c"), 0o700)
		for age, cache := range []string{"new", "old", "older"} {
			dir, used := r.runtimes.dir.path(cachesDir, cache), now.Add(-time.Duration(age)*time.Hour)
			err = errors.Join(err, os.MkdirAll(dir, 0o700),
				os.WriteFile(filepath.Join(dir, cacheSize), []byte("100"), 0o600), os.Chtimes(dir, used, used))
		}
		unknown := r.runtimes.dir.path(cachesDir, "of unknown size")
		err = errors.Join(err, os.Mkdir(unknown, 0o700), os.WriteFile(unknown+"/"+cacheSize, []byte("?"), 0o600))
		freed, pruned := r.PruneCaches(c.limit, c.since)
		var kept []string
		for _, cache := range r.caches(measureOnly) {
			kept = append(kept, filepath.Base(cache.dir))
		}
		err = errors.Join(err, pruned)
		if err != nil || strings.Join(kept, " ") != c.kept || freed+r.CachesSize() != 300 {
			t.Errorf("%s: kept %v, not %s; freed %d; %v", name, kept, c.kept, freed, err)
		}
	}
}
