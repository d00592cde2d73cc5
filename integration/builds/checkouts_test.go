package builds

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// checkoutCompose has the same tags in every checkout.
const checkoutCompose = `services:
  base:
    image: base
    build: {context: base, extra_hosts: ["machine:host-gateway"]}
    profiles: [build]
  api:
    image: api
    build: {context: api, additional_contexts: {base: "service:base"}}
    command: [busybox, sleep, "1000"]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
`

// TestTwoCheckouts: two stacks build the same tags at the same time, and each runs the code of its own checkout.
func TestTwoCheckouts(t *testing.T) {
	skiptest.NotInCI(t)
	n := startNode(t, newBuilder(t, nativeOrOwn(), 1))
	checkout := func(branch, step string) string {
		dir := t.TempDir()
		put(t, dir, "compose.yaml", checkoutCompose)
		put(t, dir, "base/Dockerfile", fmt.Sprintf("FROM %s\nRUN %s && echo %s >/branch", images.Shell, step, branch))
		put(t, dir, "api/Dockerfile", "FROM base\nRUN echo api >/app")
		return dir
	}
	wantBranch := func(stack, want string) {
		t.Helper()
		if got := n.node.Do(t, "exec", stack+"_api", "busybox", "cat", "/branch"); strings.TrimSpace(got) != want {
			t.Errorf("stack %s runs the branch %q, want %q", stack, got, want)
		}
	}

	// Staging's base gets its turn between the two builds of prod.
	prod := n.beginDeploy(t, checkout("main", n.hold()), "prod")
	release := n.holding(t, prod)
	staging := n.beginDeploy(t, checkout("next", "true"), "staging")
	lab.Eventually(t, patience, "the queued build", func() error {
		if out := staging.output(); !strings.Contains(out, "Waiting for another build") {
			return fmt.Errorf("only %q", out)
		}
		return nil
	})
	close(release)
	prod.succeeds(t)
	staging.succeeds(t)
	wantBranch("prod", "main")
	wantBranch("staging", "next")

	// Staging has the tag now.
	bare := t.TempDir()
	put(t, bare, "compose.yaml", checkoutCompose)
	refused := n.beginDeploy(t, bare, "prod")
	<-refused.done
	if refused.err == nil || !strings.Contains(refused.output(), "add --no-build") {
		t.Errorf("a deploy without the context: %v, want a refusal:\n%s", refused.err, refused.output())
	}
	n.beginDeploy(t, bare, "--no-build", "prod").succeeds(t)
	wantBranch("prod", "main")

	n.node.Do(t, "image", "tag", "api", "api")
	n.beginDeploy(t, bare, "--no-build", "prod").succeeds(t)
	wantBranch("prod", "next")
}

func nativeOrOwn() string {
	if kinds()[0] == own {
		return own
	}
	return native
}

func (n node) beginDeploy(t *testing.T, dir string, args ...string) *running {
	t.Helper()
	args = append([]string{"-H", n.node.Host, "deploy", "--wait"}, args...)
	r := &running{cmd: exec.CommandContext(t.Context(), n.node.Binary, args...)}
	r.cmd.Dir = dir
	r.start(t)
	return r
}
