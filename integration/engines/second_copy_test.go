package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// keepSecondCopy makes a service without tasks from an image that only the first node has. The function that it returns
// expects the image on the second node.
func keepSecondCopy(t *testing.T, l *lab.Lab) (check func()) {
	const name = "meshswarm-example/lone:1"
	made := strings.TrimSpace(l.Docker(t, 1, "create", images.Probe))
	id := strings.TrimSpace(l.Docker(t, 1, "commit", "--change", "LABEL lone=1", made, name))
	l.Docker(t, 1, "rm", made)
	l.On(t, 1, "service", "create", "--detach", "--name", "lone", "--replicas", "0", name)
	return func() {
		lab.Eventually(t, time.Minute, "a second copy of the image", func() error {
			if out, err := l.TryDocker(2, "image", "inspect", "--format", "{{.ID}}", name); err != nil ||
				strings.TrimSpace(out) != id {
				return fmt.Errorf("node2 has %s", out)
			}
			// The record is written after the image has got its name.
			record, _ := os.ReadFile(filepath.Join(l.Data(2), "fetched-images.json"))
			if !strings.Contains(string(record), id) {
				return fmt.Errorf("node2 has not recorded that it may remove the copy:\n%s", record)
			}
			return nil
		})
		l.On(t, 1, "service", "rm", "lone")
	}
}
