package control

import (
	"errors"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/state"
)

func TestBackupSetting(t *testing.T) {
	stateOnly, whole := &state.Backups{Store: []byte("old")}, &state.Backups{Store: []byte("old"), Volumes: true}
	rotate, without := api.BackupSetting{Store: "new"}, api.BackupSetting{Store: "new", Volumes: new(false)}
	for name, c := range map[string]struct {
		before  *state.Backups
		request api.BackupSetting
		store   string
		volumes bool
	}{
		"a new setup":                 {nil, rotate, "new", true},
		"a new setup without volumes": {nil, without, "new", false},
		"new credentials, no volumes": {stateOnly, rotate, "new", false},
		"new credentials":             {whole, rotate, "new", true},
		"volumes are added":           {stateOnly, api.BackupSetting{Volumes: new(true)}, "old", true},
	} {
		got := withSetting(&state.Cluster{Backups: c.before}, c.request)
		if string(got.Store) != c.store || got.Volumes != c.volumes {
			t.Errorf("%s: store %s, volumes %t", name, got.Store, got.Volumes)
		}
	}
}

func TestBackupSettingOfImages(t *testing.T) {
	type setting = api.BackupSetting
	noImages := &state.Backups{Store: []byte("old"), Volumes: true}
	whole := &state.Backups{Images: true, NamedImages: map[string]state.BackupImage{"a": {ID: "1", Stored: true}}}
	for name, c := range map[string]struct {
		before         *state.Backups
		request        setting
		images, stored bool
	}{
		"a new setup":                {nil, setting{Store: "new"}, true, false},
		"a setup for the state":      {nil, setting{Store: "new", Volumes: new(false)}, false, false},
		"new credentials, no images": {noImages, setting{Store: "new"}, false, false},
		"images are added":           {noImages, setting{Images: new(true)}, true, false},
		"another bucket":             {whole, setting{Store: "new"}, true, false},
		"volumes are left out":       {whole, setting{Volumes: new(false)}, true, true},
		"images are left out":        {whole, setting{Images: new(false)}, false, false},
	} {
		got := withSetting(&state.Cluster{Backups: c.before}, c.request)
		if got.Images != c.images || got.NamedImages["a"].Stored != c.stored {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestReplacedKeys(t *testing.T) {
	file := func(key, dir string) string { return "key=" + key + strings.Repeat("A", 42) + "=\ndirectory=" + dir }
	key, err := backup.NewKey([]byte("old passphrase"))
	if err != nil {
		t.Fatal(err)
	}
	request, _ := key.Request()
	before := &state.Backups{Store: []byte(file("A", "/a")), Key: request}
	for name, c := range map[string]struct {
		before            *state.Backups
		store, passphrase string
		newKey, newPhrase bool
	}{
		"a new setup":        {nil, file("B", "/a"), "new passphrase", false, false},
		"only --volumes":     {before, "", "", false, false},
		"other settings":     {before, file("A", "/b"), "old passphrase", false, false},
		"another key":        {before, file("B", "/a"), "old passphrase", true, false},
		"another passphrase": {before, file("A", "/a"), "new passphrase", false, true},
	} {
		former, err := formerKey(c.before, api.BackupSetting{Store: c.store})
		rejects := backup.Rejects(former, []byte(c.passphrase))
		if errors.Is(err, errOtherKey) != c.newKey || rejects != c.newPhrase {
			t.Errorf("%s: %v, new passphrase %t", name, err, rejects)
		}
	}
}
