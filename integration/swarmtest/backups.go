package swarmtest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

const passphrase = "correct horse battery"

// backupKey returns the key of all swarms' backups, which takes long to derive.
var backupKey = sync.OnceValues(func() ([]byte, error) {
	key, err := backup.NewKey([]byte(passphrase))
	if err != nil {
		return nil, err
	}
	return key.Request()
})

func (w *world) storeDir() string { return filepath.Join(w.dir, "off-site") }

// StoreFile returns the content of the file that describes the off-site store.
func (s *Swarm) StoreFile() []byte {
	s.Must(os.MkdirAll(s.storeDir(), 0o700))
	return storeFile(s.storeDir())
}

func storeFile(dir string) []byte {
	return []byte("key=" + strings.Repeat("A", 43) + "=\ndirectory=" + dir)
}

// startImageCodecs is startCodecs for the lists of images. The second backup reads the list of the first.
func startImageCodecs(ctx context.Context, dir string) error {
	store, err := snapshot.ParseOffSite(storeFile(dir))
	if err != nil {
		return err
	}

	put := func() error { return store.PutBackupWithImages(ctx, "swarm", time.Now(), []byte("state"), nil) }
	return errors.Join(put(), put())
}

// KeepBackups is `meshswarm backup --outside`. It returns after the first backup of the state.
func (s *Swarm) KeepBackups() {
	s.Helper()
	s.Notef("the user turns off-site backups on")
	key, err := backupKey()
	s.Must(err)

	setting := api.BackupSetting{Store: string(s.StoreFile()), Key: key}
	outcome, err := s.Leader().API().KeepBackups(s.Context(), setting)
	s.Must(err)
	if outcome.Err != "" {
		s.Must(errors.New(outcome.Err))
	}
}

// Rehearse is `meshswarm backup --verify` on a manager.
func (n *Node) Rehearse() api.Rehearsal {
	s := n.swarm
	s.Helper()
	report, err := n.API().VerifyBackups(s.Context(), func(string) {})
	s.Must(err)

	if failed := report.FirstFailed(); failed != nil {
		n.note("the rehearsal fails for %s: %s", failed.Title(), failed.Failures)
	} else {
		n.note("the rehearsal has passed, and omits %q", report.Omitted)
	}
	return report
}

// StoredObjects returns the digests of the objects in the off-site store, by name. No node may be writing there.
func (s *Swarm) StoredObjects() map[string][sha256.Size]byte {
	s.Helper()
	objects := map[string][sha256.Size]byte{}
	store := os.DirFS(s.storeDir())

	s.Must(fs.WalkDir(store, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(store, name)
		objects[name] = sha256.Sum256(content)
		return err
	}))
	return objects
}

// NewestBackup returns what the newest off-site snapshot has of a node's volume or directory. It is zero if there is
// no such snapshot.
func (s *Swarm) NewestBackup(n *Node, source string) Write {
	s.Helper()
	set, member := setWith(s.View(), n, source)
	if set == nil {
		return Write{}
	}

	ctx := s.Context()
	store, err := snapshot.ParseOffSite(s.StoreFile())
	s.Must(err)
	newest, err := store.Newest(ctx, set.ID)
	s.Must(err)
	if newest == nil || !newest.Has(member) {
		return Write{}
	}

	repository, err := store.Find(ctx, newest)
	s.Must(err)
	read := &incoming{volumes: []memoryVolume{{Name: member}}}
	s.Must(snapshot.Restore(ctx, repository, newest.ID, map[string]string{member: member}, read))
	return s.parseWrite(read.volumes[0].File)
}

// setWith returns the set that has a node's volume or directory, or nil, and its name there.
func setWith(view state.View, n *Node, source string) (_ *state.VolumeSet, member string) {
	for _, set := range view.VolumeSets() {
		for _, name := range set.Volumes {
			if set.Holder == n.ID && cmp.Or(set.Paths[name], name) == source {
				return set, name
			}
		}
	}
	return nil, ""
}

// newKeeper constructs what makes the swarm's backups while this node leads.
func (a *agent) newKeeper(cluster keeper.Cluster) *keeper.Keeper {
	writer := keeper.Writer{NodeID: a.node.ID, Version: a.settings.Version, Logger: a.log}
	return &keeper.Keeper{Cluster: cluster, Write: writer.Write, Images: publishedImages{}, Logger: a.log}
}

// publishedImages implements keeper.Images for a swarm whose images are all in registries.
type publishedImages struct{}

func (publishedImages) ToBackUp(context.Context, state.View) map[string]string { return nil }

func (publishedImages) Open(context.Context, string, string) (*snapshot.ImageReader, error) {
	return nil, errNeedsLab
}

// startTrial implements keeper.Verifier.Start, for databases that start on any files.
func startTrial(_ context.Context, _ string, _ verify.Database, fill verify.Fill) verify.Outcome {
	if err := fill(&incoming{}); err != nil {
		return verify.Outcome{Failure: err.Error()}
	}
	return verify.Outcome{}
}
