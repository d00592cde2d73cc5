package native

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
)

// hookTimeout limits a hook that has no timeout of its own.
const hookTimeout = 30 * time.Second

// maxHookOutput is how many bytes of a failed hook's output its error shows.
const maxHookOutput = 400

// runHooks runs the createContainer hooks. As the OCI specification demands, they are programs of the machine that run
// in the container's namespaces, after its mounts and before its root changes.
func runHooks(s *specs.Spec) error {
	if s.Hooks == nil {
		return nil
	}
	bundle := filepath.Dir(s.Root.Path) // hooks find the root in its config.json
	state, err := json.Marshal(specs.State{
		Version: s.Version, ID: filepath.Base(filepath.Dir(bundle)), Status: specs.StateCreating, Pid: os.Getpid(),
		Bundle: bundle,
	})
	if err != nil {
		return err
	}
	for _, h := range s.Hooks.CreateContainer {
		if err := runHook(h, bundle, state); err != nil {
			return err
		}
	}
	return nil
}

func runHook(h specs.Hook, bundle string, state []byte) error {
	limit := hookTimeout
	if h.Timeout != nil && *h.Timeout > 0 {
		limit = time.Duration(*h.Timeout) * time.Second
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, h.Path)
	if len(h.Args) > 0 {
		cmd.Args = h.Args
	}
	cmd.Env = append([]string{}, h.Env...) // nil would pass on the launcher's
	cmd.Dir, cmd.Stdin, cmd.WaitDelay = bundle, bytes.NewReader(state), time.Second
	out, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("it has not ended within %s", limit)
	}
	out = bytes.TrimSpace(out[max(0, len(out)-maxHookOutput):])
	return fmt.Errorf("the device's hook `%s` has failed (%w): %q", strings.Join(cmd.Args, " "), err, out)
}
