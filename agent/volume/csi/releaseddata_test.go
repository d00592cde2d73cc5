package csi

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
)

// A node reads which cluster volumes it had under a released version, and writes all of that again.
func TestReleasedData(t *testing.T) {
	releaseddatatest.Each(t, func(t *testing.T, f *releaseddatatest.DataDir) {
		for range 2 {
			n, err := NewNode(NodeConfig{Dir: filepath.Join(f.Dir, "csi"), Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			f.Compare(t, "volumes", n.mounted)
			for id, v := range n.mounted {
				if err := n.set(id, v); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}
