package state

import (
	"strings"
	"testing"
	"time"
)

func TestBackupPolicy(t *testing.T) {
	for text, want := range map[string]CopyPolicy{
		"":                            {Every: time.Hour, AutoEvery: true},
		"copies=0 outside-every=10m":  {Every: 10 * time.Minute, AutoEvery: true},
		"copies=0 outside-every=10s":  {Every: 10 * time.Second, AutoEvery: true},
		"every=5m outside-every=2h":   {Every: 5 * time.Minute, OffSiteEvery: 2 * time.Hour},
		"copies=0 failover=30s":       {Every: time.Hour, AutoEvery: true},
		"every=2h outside-every=1h":   {Every: time.Hour, AutoEvery: true},
		"copies=0 outside-keep=daily": {Every: time.Hour, AutoEvery: true, OffSiteKeep: "daily"},
	} {
		labels := map[string]string{}
		for pair := range strings.FieldsSeq(text) {
			key, value, _ := strings.Cut(pair, "=")
			labels["meshswarm.volumes."+key] = value
		}
		got := BackupPolicy(labels)
		want.OffSite, want.Pause, want.AutoPause, want.WAL = SwarmStore, got.Pause, true, WALAlone
		if got != want {
			t.Errorf("%q: got %+v, want %+v", text, got, want)
		}
	}
}

func TestStoreID(t *testing.T) {
	first, rotated := &Backups{Store: []byte("a"), Volumes: true}, &Backups{Store: []byte("b"), Volumes: true}
	if first.StoreID() == "" || first.StoreID() == rotated.StoreID() {
		t.Errorf("new credentials change the ID from %q to %q", first.StoreID(), rotated.StoreID())
	}
	if id := (&Backups{Store: []byte("a")}).StoreID(); id != "" {
		t.Errorf("a setup of 0.4 has a store for volumes: %q", id)
	}
}
