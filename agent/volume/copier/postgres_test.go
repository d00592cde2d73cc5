package copier

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

func TestScanFindsPostgres(t *testing.T) {
	for name, c := range map[string]struct {
		databases, files []string
		want             snapshot.Postgres
	}{
		"none":             {nil, []string{"PG_VERSION"}, snapshot.Postgres{}},
		"the whole volume": {[]string{"."}, []string{"dump.sql"}, snapshot.Postgres{Dirs: []string{"v"}}},
		"after an upgrade": {
			[]string{"17/docker", "18/docker"}, []string{".psql_history", ".cache/x"},
			snapshot.Postgres{Dirs: []string{"v/17/docker", "v/18/docker"}},
		},
		"beside uploads": {
			[]string{"db"}, []string{"uploads/a"}, snapshot.Postgres{Dirs: []string{"v/db"}, Other: "v/uploads/a"},
		},
		"after assets": {
			[]string{"db"}, []string{"assets/a"}, snapshot.Postgres{Dirs: []string{"v/db"}, Other: "v/assets/a"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, files := newMirror(t, t.TempDir()), c.files
			for _, dir := range c.databases {
				files = append(files, dir+"/PG_VERSION", dir+"/global/pg_control", dir+"/pg_wal/1")
			}
			for _, file := range files {
				check(t, os.MkdirAll(filepath.Dir(filepath.Join(m.from, file)), 0o700))
				check(t, os.WriteFile(filepath.Join(m.from, file), []byte("x"), 0o600))
			}
			for range 2 {
				if diff := cmp.Diff(c.want, m.pass(t).Postgres); diff != "" {
					t.Errorf("(-want +got):\n%s", diff)
				}
			}
		})
	}
}

func TestFilesOfOtherVolumes(t *testing.T) {
	dir := t.TempDir()
	for _, file := range []string{
		"a/init.sql", "db/18/PG_VERSION", "db/18/global/1", "db/18/pg_wal/1", "run/.lock", "z/conf",
	} {
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700))
		check(t, os.WriteFile(filepath.Join(dir, file), []byte("x"), 0o600))
	}
	check(t, os.WriteFile(filepath.Join(dir, "db/mount-point.conf"), nil, 0o600))
	var r Request
	for _, name := range []string{"a", "db", "run", "z"} {
		r.Volumes = append(r.Volumes, Volume{Name: name, Dir: filepath.Join(dir, name)})
	}
	got, err := scan(r, rights{}, nil, io.Discard, snapshot.NewEncoder(io.Discard))
	check(t, err)
	got.Postgres.Empty = got.Empty
	if diff := cmp.Diff(snapshot.Postgres{Dirs: []string{"db/18"}, Empty: []string{"run"}}, got.Postgres); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
