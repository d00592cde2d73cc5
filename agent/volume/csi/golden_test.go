package csi

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A node can read which cluster volumes an earlier version has mounted, and where. Otherwise it would never unmount
// them.
func TestGolden(t *testing.T) {
	const file = "volumes.json"
	goldentest.Check(t, file, goldentest.Codec[map[string]*mountedVolume]{
		Encode: func(all map[string]*mountedVolume) ([]byte, error) {
			dir := t.TempDir()
			n, err := NewNode(NodeConfig{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
			for id, v := range all {
				if err == nil {
					err = n.set(id, v)
				}
			}
			if err != nil {
				return nil, err
			}
			return os.ReadFile(filepath.Join(dir, file))
		},
		Decode: func(data []byte) (map[string]*mountedVolume, error) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, file), data, 0o600); err != nil {
				return nil, err
			}
			n, err := NewNode(NodeConfig{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				return nil, err
			}
			return n.mounted, nil
		},
	})

	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "name.sock"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := (&Finder{Dir: dir}).list(t.Context())
	if err != nil || len(found) != 1 {
		t.Fatalf("%v, %v", found, err)
	}
	p := found[0]
	goldentest.CheckWords(t, map[string]any{
		dir + "/mounts/name/staged/id": p.staged(p.Host, "id"), dir + "/mounts/name/published/id": p.onHost("id"),
	})
}
