package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
)

// checkProxy refuses to start a new node with an HTTPS_PROXY whose password is not escaped. A node that has run must
// start again, so for it the variable is removed from the environment. So is HTTP_PROXY, which only builds use.
func checkProxy(p *command.Program, o *UpOptions) error {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"} {
		err := proxyenv.CheckURL(os.Getenv(name))
		if err == nil {
			continue
		}
		if strings.EqualFold(name, "HTTPS_PROXY") && !o.hasRun() {
			return fmt.Errorf("%s: %w", name, err)
		}
		fmt.Fprintf(p.Err, "warning: %s is ignored: %v\n", name, err)
		if err := os.Unsetenv(name); err != nil {
			return err
		}
	}
	return nil
}

// hasRun reports whether the node has been started before, with or without a swarm.
func (o *UpOptions) hasRun() bool {
	_, err := config.Load(o.DataDir)
	return o.Parent != nil || !errors.Is(err, fs.ErrNotExist)
}
