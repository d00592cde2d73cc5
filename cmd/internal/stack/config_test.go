package stack

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// checkPrinted passes the output of `stack config` to the docker command, which must accept it and create the same
// services.
func checkPrinted(t *testing.T, docker string, args []string, services map[string]any) {
	t.Helper()
	var printed, said bytes.Buffer
	p := &command.Program{In: strings.NewReader(""), Out: &printed, Err: &said, Commands: stackCommands}
	stack := args[len(args)-1]
	if err := p.Run(t.Context(), append([]string{"meshswarm", "stack", "config"}, args[:len(args)-1]...)); err != nil {
		t.Fatalf("stack config: %v\n%s", err, said.Bytes())
	}
	run := func(host string, args ...string) {
		t.Helper()
		cmd := exec.Command(docker, append([]string{"--host", host, "stack"}, args...)...)
		cmd.Stdin = bytes.NewReader(printed.Bytes())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("docker stack %s does not take what stack config prints: %v\n%s\n%s", args[0], err, out,
				printed.Bytes())
		}
	}
	theirs := newPaperSwarm(t)
	run(theirs.host, "config", "-c", "-")
	run(theirs.host, "deploy", "-c", "-", stack)
	if diff := cmp.Diff(services, theirs.services); diff != "" {
		t.Errorf("docker makes other services of what stack config prints (-file +printed):\n%s\n%s", diff,
			printed.Bytes())
	}
}

func stackCommands(p *command.Program) []*cli.Command {
	return []*cli.Command{Command(p), DeployCommand(p, "deploy")}
}
