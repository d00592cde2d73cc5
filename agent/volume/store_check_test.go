package volume

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// Between two snapshots, the WAL is a database's only contact with its store. This leader counts no losses, like one of
// the last release.
func TestUploadOfWALNoticesEmptiedStore(t *testing.T) {
	w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
	w.following("keeper", "")
	list := w.withStore(func(p *state.CopyPolicy) {
		p.Every, p.AutoEvery = time.Hour, false
		p.OffSiteEvery = time.Hour
	})
	w.following(state.OffSite, "")
	store, _ := snapshot.ParseOffSite([]byte(w.offSite))
	w.commit("before the loss", store.Open("s"))

	dir := store.String()
	if err := errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	w.commit("after the loss", w.repository("self"))
	polltest.Until(t, "the snapshot is off-site again", func() bool { return len(list()) > 0 })
	w.commit("on top of it", store.Open("s"))

	w.update(func(s *state.VolumeSet) { s.StoreLosses++ })
	w.await("the confirmed copy", func(s *state.VolumeSet) bool { return s.ConfirmedCopy(state.OffSite).Following })
}
