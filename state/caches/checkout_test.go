package caches

import "testing"

func TestFilesOfCheckouts(t *testing.T) {
	for name, want := range map[string]bool{
		"app.log": true, "log/web.log.2": true, "app.log-2027-01-09.gz": true, "apache/error_log": true,
		"logs/web": true, ".next/cache/images/a": true, "app/__pycache__/a": true, "tmp/pids/server.pid": true,
		"storage/framework/views/a.php": true, "node_modules/": true, "web/dist/index.html": true,

		"uploads/a.png": false, "catalog": false, "blog/a": false, "a.logic": false, "cache": false, "build": false,
		"storage/app/a": false, "framework/a": false, "data/": false,
	} {
		if got := IsDerived(name); got != want {
			t.Errorf("IsDerived(%q) = %t, want %t", name, got, want)
		}
	}

	for name, want := range map[string]bool{
		"db.sqlite3": true, "data/app.db-wal": true, "pg/PG_VERSION": true, "dump.rdb": true, "certs/acme.json": true,
		"settings.json": false, "systemd-journal": false, "db": false,
	} {
		if got := MayBeDatabase(name); got != want {
			t.Errorf("MayBeDatabase(%q) = %t, want %t", name, got, want)
		}
	}
}
