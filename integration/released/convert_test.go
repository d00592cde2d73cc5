package released

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestReleasedImagesConvert: a released node changes to the native runtime and back. Its images keep their IDs, and
// share their layers.
func TestReleasedImagesConvert(t *testing.T) {
	skiptest.Program(t, "docker", "docker-cli")
	needEngine(t)
	releaseddatatest.EachSelected(t, "builtin", func(t *testing.T, f *releaseddatatest.DataDir) {
		n, dir := start(t, f), filepath.Join(f.Dir, "engine")
		const list = "images --no-trunc --format {{.ID}},{{.Repository}}:{{.Tag}}"
		want := n.docker(t, strings.Fields(list)...)
		for _, runtime := range []string{"native", "builtin"} {
			n.do(t, "down")
			awaitEnd(t, f.Dir)
			n.do(t, "up", "--detach", "--data-dir", f.Dir, "--socket", filepath.Join(f.Dir, "s"),
				"--oci-runtime", runtime)
			lab.Eventually(t, time.Minute, "the conversion", func() error {
				// Each of two images has a manifest, a configuration and a top layer. They have two layers together.
				blobs, _ := filepath.Glob(filepath.Join(dir, "images", "blobs", "sha256", "*"))
				// Layers that were recorded with other user IDs stay as long as containers use them.
				layers, _ := filepath.Glob(filepath.Join(dir, "images", "layers", "*."+userns.Available().Key()))
				if len(blobs) != 4 || len(layers) != 4 {
					return fmt.Errorf("the store has %q and %q", blobs, layers)
				}
				return nil
			})
			n.testImages(t)
			n.prints(t, list, want)
			n.prints(t, "start --attach created", "from a container")
			roots, _ := filepath.Glob(filepath.Join(dir, "images", "rootfs", "*"))
			if runtime == "native" && roots != nil {
				t.Errorf("root file systems beside the layers: %q", roots)
			}
		}
	})
}
