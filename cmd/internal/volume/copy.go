package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// copying is one run of `volume cp`.
type copying struct {
	p        *command.Program
	from, to string // nodes
	pause    time.Duration
	quiet    bool
}

func copyCommand(p *command.Program) *cli.Command {
	o := copying{p: p, pause: api.DefaultExportPause}
	return &cli.Command{
		Name: "cp", Aliases: []string{"clone", "copy"}, Usage: "Create a volume with the files of another one",
		ArgsUsage: "VOLUME NEW",
		Description: "The new volume is crash-consistent: running tasks are paused for a moment. The files pass " +
			"through this command.\nAn existing volume is never overwritten. For single files, use `meshswarm cp`.",
		Flags: []cli.Flag{
			flags.String(&o.from, "from", "Node to read from, if several have a volume of this name"),
			flags.String(&o.to, "node", "Node for the new volume (default: that of VOLUME)"),
			flags.Duration(&o.pause, "pause", "Longest pause of the tasks that write to the volume; 0 for none"),
			flags.Bool(&o.quiet, "quiet,q", "Show no progress"),
		},
		Action: p.OnNodeExactly(2, func(c *cli.Context, node *client.Client) error {
			if c.Args().Get(0) == "" || c.Args().Get(1) == "" {
				return errors.New("the name of a volume cannot be empty")
			}
			return o.copy(c.Context, node, c.Args().Get(0), c.Args().Get(1))
		}),
	}
}

func (o *copying) copy(ctx context.Context, node *client.Client, source, target string) error {
	existing, _, err := named(ctx, node, target)
	if err != nil {
		return err
	}
	if len(existing) > 0 {
		return fmt.Errorf("volume %s exists already (on %s), and is never overwritten: choose another name, or remove "+
			"it with `meshswarm volume rm %[1]s`", target, nodesOf(existing))
	}
	if o.from == "" {
		if o.from, err = soleNode(ctx, node, source, "--from"); err != nil {
			return err
		}
	}
	own := api.New(node)
	return importVolume(ctx, o.p, node, target, cmp.Or(o.to, o.from), func(on string) (api.Imported, error) {
		m, stop := showProgress(ctx, o.p, o.quiet, target)
		defer stop()
		archive, err := own.ExportVolume(ctx, o.from, source, o.pause)
		if err != nil {
			return api.Imported{}, err
		}
		defer archive.Close()
		if archive.Warning != "" && o.pause > 0 {
			return api.Imported{}, fmt.Errorf("the copy would not be crash-consistent, so a database in it may be "+
				"damaged: %s. Allow a longer --pause, or stop the stack first; --pause 0 copies the files while they "+
				"change", archive.Warning)
		}
		m.size.Store(archive.Size)
		return own.ImportVolume(ctx, on, target, io.TeeReader(archive, m))
	})
}
