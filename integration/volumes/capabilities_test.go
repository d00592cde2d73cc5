package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
)

// With a range of IDs, a task whose user has the account's UID overrides file permissions only for a closed bind mount
// of its service, and `deploy` says so. Without one, it still reads the node's files.
func (k kindsOfNodes) capabilitiesForBinds(t *testing.T) {
	node, file := k.others["subuids"], filepath.Join(t.TempDir(), "compose.yaml")
	text := fmt.Sprintf(`
services:
  plain: &plain
    image: %s
    command: [sleep, "1000"]
    user: "%d:%[2]d"
    init: true
    configs: [greeting]
    deploy: {placement: {constraints: [node.hostname==subuids]}}
  bound:
    <<: *plain
    volumes: ["%s:/data"]
configs:
  greeting: {content: hello}
`, images.Tools, node.Account, node.MountDir(t))
	noErrors(t, os.WriteFile(file, []byte(text), 0o600))
	said := k.On(t, 1, "deploy", "--wait", "--quiet", "--resolve-image", "never", "--compose-file", file, "caps")
	defer k.On(t, 1, "stack", "rm", "caps")
	if !strings.Contains(said, "service bound gets them for /data") || strings.Contains(said, "service plain") {
		t.Errorf("deploy says:\n%s", said)
	}
	for service, want := range map[string]string{"caps_plain": "0000000000000000", "caps_bound": "000000000000000a"} {
		got := k.On(t, 1, "exec", service, "busybox", "cat", "/proc/1/status", "/etc/hosts", "/etc/hostname",
			"/etc/resolv.conf", "/greeting")
		if !strings.Contains(got, "CapEff:\t"+want) {
			t.Errorf("%s should have the capabilities %s:\n%s", service, want, got)
		}
	}
}
