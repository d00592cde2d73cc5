package local

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/snapshot"
)

func TestRestoreNamesMissingImages(t *testing.T) {
	ctx, file := t.Context(), "key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\ndirectory="+t.TempDir()
	store, err := snapshot.ParseOffSite([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	warningsAfter := func(err error) string {
		t.Helper()
		all, listErr := store.Backups(ctx)
		if err != nil || listErr != nil {
			t.Fatal(err, listErr)
		}
		var out strings.Builder
		warnOfImages(ctx, &command.Program{Err: &out}, store, all[0])
		return out.String()
	}
	if got := warningsAfter(store.PutBackup(ctx, "swarm", time.Now(), []byte("state"))); got != "" {
		t.Errorf("a backup without images: %s", got)
	}
	images := []snapshot.Image{{ID: "sha256:1", Names: []string{"shop-app:2"}}}
	got := warningsAfter(store.PutBackupWithImages(ctx, "swarm", time.Now(), []byte("state"), images))
	if !strings.Contains(got, "lacks the image shop-app:2") {
		t.Errorf("a backup whose image has not arrived: %q", got)
	}
}
