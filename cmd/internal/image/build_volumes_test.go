package image

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

func TestOwnVolumes(t *testing.T) {
	const text = "FROM python\nVOLUME /app/static/ /app/media\nVOLUME [\"/logs\"]\n"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	all := []string{"/app/static", "/app/media", "/logs"}
	for name, c := range map[string]struct {
		build compose.Build
		want  []string
	}{
		"a file":         {compose.Build{Context: dir}, all},
		"inline":         {compose.Build{Inline: text}, all},
		"a missing file": {compose.Build{Context: dir, Dockerfile: "other"}, nil},
	} {
		if got := OwnVolumes(&c.build); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
