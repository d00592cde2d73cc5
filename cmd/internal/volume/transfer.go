package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/durable"
)

// How often progress is shown on a terminal, and in a log.
const (
	liveProgress  = 250 * time.Millisecond
	plainProgress = 10 * time.Second
)

func exportCommand(p *command.Program) *cli.Command {
	var to, on string
	var quiet bool
	var choice snapshotChoice
	pause, paths := api.DefaultExportPause, opts.NewListOpts(nil)
	return &cli.Command{
		Name: "export", Usage: "Write the files of a volume as a tar archive", ArgsUsage: "VOLUME",
		Description: "The archive is crash-consistent: running tasks are paused for a moment. If that takes longer " +
			"than --pause, the export fails; --pause 0 reads the files while they change. With --snapshot, --time, " +
			"--outside or --data-dir it exports a snapshot instead; the last two need no swarm.\n" + refUsage,
		Flags: []cli.Flag{
			choice.dataDirFlag(),
			flags.String(&on, "node", "Node to read from, if several have a volume of this name"),
			flags.String(&to, "output,o", "File to write (default: standard output)"),
			choice.offSiteFlag(),
			flags.List(&paths, "path", "Export only this file or directory, from the volume's root"),
			flags.Duration(&pause, "pause", "Longest pause of the tasks that write to the volume; 0 for none"),
			flags.Bool(&quiet, "quiet,q", "Show no progress"),
			choice.idFlag(),
			choice.timeFlag(),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			name := c.Args().First()
			if err := notEmpty(c); err != nil {
				return err
			}
			if choice != (snapshotChoice{}) {
				if c.IsSet("pause") {
					return errors.New("--pause is for the volume itself, not for a snapshot")
				}
				return choice.withSnapshots(c.Context, p, name, on, func(name string) error {
					return exportSnapshot(c.Context, p, choice, name, paths.GetSlice(), to, quiet)
				})
			}

			r, err := parseRef(name, on)
			if err != nil {
				return err
			}
			if r.path != "" {
				return errors.New("a path of a machine is exported from a snapshot: add --snapshot newest")
			}

			only, err := pathsIn(r.volume, paths.GetSlice())
			if err != nil {
				return err
			}

			live, err := findLive(c.Context, node, r)
			if err != nil {
				return err
			}
			live.pause, live.quiet = pause, quiet
			return live.export(c.Context, p, only, to)
		}),
	}
}

// writeArchive writes to standard output, or to a file that appears only when it is whole.
func writeArchive(p *command.Program, path string, write func(io.Writer) error) error {
	if path == "" || path == "-" {
		if output.IsTerminal(p.Out) {
			return errors.New("cannot write an archive to a terminal: name a file with -o, or redirect the output")
		}
		return write(output.Unfiltered(p.Out))
	}
	if info, err := os.Lstat(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	} else if err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: name one, or redirect the output", path)
	}
	return durable.Write(path, write)
}

// writePart writes some paths of the volume that send reads as a tar archive.
func writePart(w io.Writer, volume string, paths []string, send func(snapshot.Sink) error) error {
	tar := snapshot.NewTarWriter(w, "")
	defer tar.Close()

	err := snapshot.Extract(paths, send, tar)
	if errors.Is(err, snapshot.ErrNoPath) {
		return fmt.Errorf("%w: %s", err, rootHint(volume))
	}
	return err
}

// named returns the volumes with a name on all nodes, and the warnings about nodes that do not answer.
func named(ctx context.Context, node *client.Client, name string) ([]api.SwarmVolume, []string, error) {
	list, err := api.New(node).Volumes(ctx, filters.NewArgs())
	found := slices.DeleteFunc(list.Volumes, func(v api.SwarmVolume) bool { return v.Name != name })
	return found, list.Warnings, err
}

func nodesOf(volumes []api.SwarmVolume) string {
	var names []string
	for _, v := range volumes {
		names = append(names, v.Node)
	}
	return strings.Join(names, ", ")
}

// soleNode returns the ID of the one node that has a volume. flag is the option with which the user picks a node.
func soleNode(ctx context.Context, node *client.Client, name, flag string) (string, error) {
	found, warnings, err := named(ctx, node, name)
	isOnHolder := func(v api.SwarmVolume) bool { return v.Set != nil && !v.Set.InPlace }
	if i := slices.IndexFunc(found, isOnHolder); i >= 0 {
		found = found[i : i+1]
	}
	switch {
	case err != nil:
		return "", err
	case len(found) == 0 && len(warnings) > 0:
		return "", fmt.Errorf("no such volume: %s (%s)", name, strings.Join(warnings, "; "))
	case len(found) == 0:
		return "", fmt.Errorf("no such volume: %s: see `meshswarm volume ls`", name)
	case len(found) > 1:
		return "", fmt.Errorf("volume %s is on %d nodes (%s): say which one with %s", name, len(found),
			nodesOf(found), flag)
	case found[0].ClusterVolume != nil:
		return "", fmt.Errorf("%s is a cluster volume: back it up with the tools of its storage system", name)
	}
	return found[0].NodeID, nil
}

func importCommand(p *command.Program) *cli.Command {
	var from, on string
	var quiet bool
	return &cli.Command{
		Name: "import", Usage: "Create a volume from a tar archive", ArgsUsage: "VOLUME",
		Description: "The archive may be compressed with gzip. The volume appears only when the import is complete, " +
			"and an existing volume is never overwritten. Tasks that mount it run on its node.",
		Flags: []cli.Flag{
			flags.String(&from, "input,i", "File to read (default: standard input)"),
			flags.String(&on, "node", "Node for the volume (default: the one that receives the command)"),
			flags.Bool(&quiet, "quiet,q", "Show no progress"),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			in, size := p.In, int64(0)
			if from != "" && from != "-" {
				f, err := os.Open(from)
				if err != nil {
					return err
				}
				defer f.Close()
				if info, err := f.Stat(); err == nil && info.IsDir() {
					return fmt.Errorf("%s is a directory: pipe `tar -C %s -c .` into this command", from,
						output.ShellWord(from))
				} else if err == nil {
					size = info.Size()
				}
				in = f
			} else if output.IsTerminal(in) {
				return errors.New("cannot read an archive from a terminal: name a file with -i, or redirect the input")
			}
			return importVolume(c.Context, p, node, c.Args().First(), on, func(on string) (api.Imported, error) {
				m, stop := showProgress(c.Context, p, quiet, c.Args().First())
				defer stop()
				m.size.Store(size)
				return api.New(node).ImportVolume(c.Context, on, c.Args().First(), io.TeeReader(in, m))
			})
		}),
	}
}

// importVolume chooses the node for a new volume, and calls send to fill it. If no node is named, it refuses a name
// that exists on any node.
func importVolume(
	ctx context.Context, p *command.Program, node *client.Client, name, on string,
	send func(on string) (api.Imported, error),
) error {
	others, _, err := named(ctx, node, name)
	if err != nil {
		return err
	}
	if on == "" {
		if len(others) > 0 {
			return fmt.Errorf("volume %s exists already (on %s), and is never overwritten: choose another name",
				name, output.OrDash(nodesOf(others)))
		}
		info, err := node.Info(ctx)
		if err != nil {
			return err
		}
		on = info.Swarm.NodeID
	}
	imported, err := send(on)
	if err != nil {
		return err
	}
	if imported.Warning != "" {
		fmt.Fprintln(p.Err, "WARNING: "+imported.Warning)
	}
	if len(others) > 0 {
		fmt.Fprintf(p.Err, "WARNING: tasks may go on using the other volume of this name, on %s\n", nodesOf(others))
	}
	// This tells the leader, whose tasks may wait for a volume of this name that was lost with its node.
	if _, err := api.New(node).CreateVolume(ctx, on, volume.CreateOptions{Name: name}); err != nil {
		fmt.Fprintf(p.Err, "WARNING: the volume is complete, but the leader has not been told: %v\n", err)
	}
	fmt.Fprintln(p.Out, name)
	return nil
}

// meter counts the bytes that are written to it. size is the expected total, or 0 if that is unknown.
type meter struct{ done, size atomic.Int64 }

// Write implements io.Writer.
func (m *meter) Write(b []byte) (int, error) {
	m.done.Add(int64(len(b)))
	return len(b), nil
}

func (m *meter) String() string {
	done, size := m.done.Load(), m.size.Load()
	switch {
	case done == 0:
		return "preparing"
	case done < size:
		return units.HumanSize(float64(done)) + " of " + units.HumanSize(float64(size))
	}
	return units.HumanSize(float64(done))
}

// showProgress shows a meter on standard error until stop is called. A short transfer shows nothing.
func showProgress(ctx context.Context, p *command.Program, quiet bool, name string) (m *meter, stop func()) {
	m = &meter{}
	display := output.NewDisplay(p.Err, quiet)
	period := plainProgress
	if output.IsTerminal(p.Err) {
		period = liveProgress
	}
	ctx, cancel := context.WithCancel(ctx)
	var showing sync.WaitGroup
	showing.Go(func() {
		defer display.Close()
		shown := false
		for range ctxtime.Ticks(ctx, period) {
			display.Set(name, m.String())
			display.Flush()
			shown = true
		}
		if shown {
			display.Set(name, m.String())
		}
	})
	return m, func() {
		cancel()
		showing.Wait()
	}
}
