package access

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/store"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// notInContextName matches what the docker command does not accept in the name of a context.
var notInContextName = lazyregexp.New(`[^a-zA-Z0-9_.+-]`)

func importCommand(p *command.Program) *cli.Command {
	var prefix string
	return &cli.Command{
		Name: "import", Usage: "Create a docker context for each manager in an access file", ArgsUsage: "FILE",
		Description: "The contexts are named NAME-MANAGER. They replace those of an earlier import.",
		Flags: []cli.Flag{flags.String(&prefix, "name", "Prefix of the context names (default: the user's "+
			"name)")},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			f, err := command.ReadAccessFile(c.Args().First())
			if err != nil {
				return err
			}
			names, err := contextNames(cmp.Or(prefix, f.Name), f.Managers)
			if err != nil {
				return err
			}
			if err := refuseMountedStore(c.Context, p); err != nil {
				return err
			}
			for i, name := range names {
				one := *f
				one.Managers = f.Managers[i : i+1]
				text, err := one.Encode()
				if err == nil {
					err = store.Import(name, command.ContextStore(), bytes.NewReader(text))
				}
				if err != nil {
					return fmt.Errorf("write docker context %q: %w", name, err)
				}
				fmt.Fprintln(p.Out, name)
			}
			return nil
		},
	}
}

// refuseMountedStore refuses a DOCKER_CONFIG that a service of this node mounts. An import needs no node.
func refuseMountedStore(ctx context.Context, p *command.Program) error {
	if os.Getenv(config.EnvOverrideConfigDir) == "" || !strings.HasPrefix(p.Address(), "unix://") {
		return nil
	}

	if node, err := p.Client(); err == nil {
		dir := project.KeyFile{Path: config.ContextStoreDir(), Remedy: "set DOCKER_CONFIG to a directory"}
		return project.RefuseMounted(ctx, p, node, dir)
	}
	return nil
}

// contextNames returns a name for each manager's context. It fails if a name is taken by a context that did not come
// from an access file.
func contextNames(prefix string, managers []access.Manager) (names []string, err error) {
	for i, m := range managers {
		name := notInContextName.ReplaceAllString(prefix+"-"+m.Name, "-")
		if slices.Contains(names, name) {
			name += fmt.Sprint("-", i+1)
		}
		if c, err := command.ReadContext(name); err == nil && len(c.Metadata.Managers) == len(command.SSHManagers(c)) {
			return nil, fmt.Errorf("there is a docker context %q already: choose other names with --name", name)
		}
		names = append(names, name)
	}
	return names, nil
}
