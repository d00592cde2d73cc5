package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// restoreOptions are the flags of volume restore.
type restoreOptions struct {
	choice snapshotChoice
	// as is the name of a new volume for the snapshot. on is the node for the volume.
	as, on                string
	quiet, inPlace, force bool
	// isPath is set if the argument is a path of a machine.
	isPath bool
}

func restoreCommand(p *command.Program) *cli.Command {
	var o restoreOptions
	return &cli.Command{
		Name: "restore", Usage: "Restore a volume from a snapshot", ArgsUsage: "VOLUME",
		Description: "With --as, the snapshot becomes a new volume, and nothing else changes. With --in-place, the " +
			"volume and the\nothers of its service go back to the snapshot; their present files are saved first, " +
			"and the command waits\nuntil the tasks are ready. Without either, a lost volume comes back with the " +
			"others of its service, and the\nservice continues.\n" +
			refUsage + "\nA path is restored only where it is missing or empty: otherwise name another directory " +
			"with --as /DIR.",
		Flags: []cli.Flag{
			flags.String(&o.as, "as", "Name of a new volume for the snapshot, or a new directory on the node"),
			o.choice.dataDirFlag(),
			flags.Bool(&o.force, "force", "Restore on another node even if the volume's node is ready"),
			flags.Bool(&o.inPlace, "in-place", "Stop the volume's tasks, and restore it to the snapshot"),
			flags.String(&o.on, "node", "Node for the volume"),
			o.choice.offSiteFlag(),
			flags.Bool(&o.quiet, "quiet,q", "Show no progress"),
			o.choice.idFlag(),
			o.choice.timeFlag(),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			if err := notEmpty(c); err != nil {
				return err
			}

			r, err := parseRef(c.Args().First(), "")
			if err != nil {
				return err
			}
			o.isPath = r.path != ""
			if o.isPath && o.inPlace {
				return errPathInPlace
			}

			name := o.resolve(c.Context, node, r)
			err = o.restore(c.Context, p, node, name)
			if o.isPath {
				return r.explain(explainNested(c.Context, p, o.choice, r, err))
			}
			if o.choice.file == "" && o.choice.dataDir == "" {
				return explainUnknown(c.Context, node, name, err)
			}
			return err
		}),
	}
}

// explainUnknown replaces a manager's "not found" if the swarm has no volume with that name. The manager looks only at
// volume sets, so it advises turning on copies.
func explainUnknown(ctx context.Context, node *client.Client, name string, refusal error) error {
	if api.StatusOf(refusal) != http.StatusNotFound {
		return refusal
	}
	if _, err := api.New(node).VolumeSet(ctx, name); api.StatusOf(err) != http.StatusNotFound {
		return refusal
	}
	found, warnings, err := named(ctx, node, volumeOf(name))
	if err != nil || len(found) > 0 {
		return refusal
	}
	if len(warnings) > 0 {
		name += " (" + strings.Join(warnings, "; ") + ")"
	}
	return fmt.Errorf("no such volume: %s: `meshswarm volume ls` shows the names, and --outside FILE restores a "+
		"volume that only an off-site store has", name)
}

func (o *restoreOptions) restore(ctx context.Context, p *command.Program, node *client.Client, name string) error {
	c := o.choice
	choosesPlace := o.force || o.as != "" || o.on != ""
	// In place, --outside serves only to find the snapshot for --time.
	choosesSource := c.dataDir != "" || (c.file != "" && c.time == "")
	needsCatalog := c.file != "" || c.dataDir != "" || c.time != ""
	if o.isPath && !needsCatalog {
		needsCatalog = isOnLiveNode(ctx, node, name)
	}
	switch {
	case o.inPlace && (choosesPlace || choosesSource):
		return errors.New("--in-place can only be combined with --snapshot or --time: the volume's node " +
			"finds the snapshot, even off-site")
	case o.inPlace:
		return restoreInPlace(ctx, p, node, name, c)
	case o.force && (o.as != "" || c.dataDir != ""):
		return errors.New("--force replaces the volume's node: it cannot be combined with --as or --data-dir")
	case o.as == "" && !needsCatalog:
		f := api.Failover{Node: o.on, Snapshot: c.explicitID(), Force: o.force}
		return suggestDataDir(ctx, node, failOver(ctx, p, node, name, f))
	}
	return o.fromCatalog(patient(ctx, p), p, node, name)
}

// fromCatalog restores a snapshot that the command looks up itself. A volume that the swarm knows fails over to that
// snapshot. Otherwise, or with --as, the command sends the files into a new volume.
func (o *restoreOptions) fromCatalog(ctx context.Context, p *command.Program, node *client.Client, name string) error {
	from, err := o.choice.choose(ctx, p, name)
	if err != nil {
		return err
	}
	from.warnIfEarly(p)
	swarm := api.New(node)
	set, err := swarm.VolumeSet(ctx, name)
	if set.InPlace || api.StatusOf(err) == http.StatusConflict { // the snapshot says which node's it is
		name = from.volume + "@" + from.Set
		set, err = swarm.VolumeSet(ctx, name)
	}
	if err != nil && api.StatusOf(err) != http.StatusNotFound {
		return suggestDataDir(ctx, node, err)
	}
	known := err == nil
	ours := known && set.ID == from.Set

	isToItsPath := o.as == "" && from.member().Labels[snapshot.LabelPath] != ""
	if isPath(o.as) || (isToItsPath && (!ours || isOnLiveNode(ctx, node, name))) {
		if !ours {
			return o.intoDirectory(ctx, p, node, from, nil)
		}
		return o.intoDirectory(ctx, p, node, from, &set)
	}

	if o.as == "" && known {
		if !ours {
			return fmt.Errorf("this swarm's %s is not the volume that the snapshot was taken from: restore with "+
				"--as NAME", name)
		}
		if o.choice.dataDir != "" {
			return fmt.Errorf("this swarm knows volume %s: leave out --data-dir to continue from the copies on "+
				"its nodes, or restore with --as NAME", name)
		}
		f := api.Failover{Node: o.on, Snapshot: from.ID, Until: from.upTo.Time, Force: o.force}
		if offSite, ok := from.catalog.store.(*snapshot.OffSite); ok {
			if err := checkSameStore(ctx, swarm, &set, offSite, o.choice.file); err != nil {
				return err
			}
			f.OffSite = true
		}
		return failOver(ctx, p, node, name, f)
	}
	as := cmp.Or(o.as, from.volume)
	labels := map[string]string{}
	if old := from.member(); old.Labels[snapshot.LabelPath] == "" {
		maps.Copy(labels, old.Labels)
	}
	if as != from.volume { // it is the user's, and outlives the stack
		labels[state.LabelRestoredFrom] = from.volume
	}
	return importVolume(ctx, p, node, as, o.on, func(on string) (api.Imported, error) {
		if ours {
			if err := swarm.SpareSnapshot(ctx, name, from.ID); err != nil {
				return api.Imported{}, err
			}
		}
		return swarm.ImportPass(ctx, on, snapshot.Volume{Name: as, Labels: labels},
			func(sink snapshot.Sink) error { return from.send(ctx, p, o.quiet, as, sink) })
	})
}

func restoreInPlace(ctx context.Context, p *command.Program, node *client.Client, name string, c snapshotChoice) error {
	if c.id == "" && c.time == "" {
		return fmt.Errorf("--in-place needs --snapshot ID or --time: `meshswarm volume snapshots %s` lists the "+
			"snapshots", name)
	}
	var until time.Time
	if !snapshot.ValidID(c.id) || c.time != "" {
		c.asTaken = true // with all its WAL, the newest snapshot is the present state
		from, err := c.chooseAnywhere(patient(ctx, p), p, name)
		if err != nil {
			return err
		}
		from.warnIfEarly(p)
		c.id, until = from.ID, from.upTo.Time
	}
	if err := converge.CheckLeader(ctx, node); err != nil {
		return err
	}
	set, err := api.New(node).RestoreUntil(ctx, name, c.id, until)
	if err != nil {
		asked := state.HolderChange{Kind: state.ChangeRestore, Snapshot: c.id, Until: until}
		set, err = underWay(ctx, node, name, asked, err)
	}
	if err != nil {
		return err
	}
	if err := follow(ctx, p, node, name, set); err != nil {
		return err
	}
	list, _ := api.New(node).Snapshots(ctx, volumeOf(name)) // `volume snapshots` shows it, too
	isRestored := func(s api.Snapshot) bool { return s.ID == c.id }
	if i := slices.IndexFunc(list.Snapshots, isRestored); i >= 0 && until.IsZero() { // follow has printed until
		printDataTime(p, list.Snapshots[i].Time)
	}
	saved := func(s api.Snapshot) bool {
		why := s.Why()
		isOfThisRestore := s.Set == set.ID && s.Epoch == set.Epoch && strings.HasSuffix(why.ID, c.id)
		return why.Code == reason.BeforeRestore && isOfThisRestore
	}
	if i := slices.IndexFunc(list.Snapshots, saved); i >= 0 {
		fmt.Fprintf(p.Out, "To undo that: meshswarm volume restore %s --in-place --snapshot %s\n", name,
			list.Snapshots[i].ID)
	}
	return awaitUsers(ctx, p, node, &set)
}

// chooseAnywhere is choose for a restore in place, which can read both the nodes and the store of --outside.
func (c snapshotChoice) chooseAnywhere(ctx context.Context, p *command.Program, name string) (*chosen, error) {
	first, err := c.choose(ctx, p, name)
	if c.file == "" {
		return first, err
	}
	c.file = ""
	onNodes, lacking := c.choose(ctx, p, name)
	if lacking == nil && (err != nil || instantOf(onNodes.Snapshot).After(instantOf(first.Snapshot))) {
		return onNodes, nil
	}
	return first, err
}

// checkSameStore refuses a file from --outside that describes another store than the volume set's secret, because the
// next holder reads from the secret's store, and then writes to it.
func checkSameStore(
	ctx context.Context, swarm api.Client, set *state.VolumeSet, o *snapshot.OffSite, file string,
) error {
	if set.OffSiteSecret == "" {
		return fmt.Errorf("volume %s has no off-site backups (%s): restore with --as NAME", set.Name(),
			state.LabelVolumeOffSite)
	}
	switch same, err := swarm.CompareStore(ctx, set.OffSiteSecret, o); {
	case err != nil || same:
		return err
	case set.Policy.OffSite == state.SwarmStore:
		return fmt.Errorf("the swarm's backups use another store, key or credentials than %s, and the node would read "+
			"and write there: run `meshswarm backup --outside %s` first, or restore with --as NAME", file,
			output.ShellWord(file))
	}
	return fmt.Errorf("secret %s describes another store, key or credentials than %s, and the node would read and "+
		"write there: run `meshswarm secret rotate %[1]s %[3]s` first, or restore with --as NAME",
		set.Policy.OffSite, file, output.ShellWord(file))
}

// patient returns a context in which requests to a bucket are retried for minutes, with warnings to the user.
func patient(ctx context.Context, p *command.Program) context.Context {
	return snapshot.WithPatience(ctx, func(err error) { fmt.Fprintf(p.Err, "WARNING: %v\n", err) })
}

// exportSnapshot writes a volume in a snapshot as a tar archive: all of it, or only some paths.
func exportSnapshot(
	ctx context.Context, p *command.Program, choice snapshotChoice, name string, only []string, to string, quiet bool,
) error {
	paths, err := pathsIn(volumeOf(name), only)
	if err != nil {
		return err
	}
	ctx, choice.asTaken = patient(ctx, p), len(paths) > 0
	from, err := choice.choose(ctx, p, name)
	if err != nil {
		return err
	}
	from.warnIfEarly(p)
	return writeArchive(p, to, func(w io.Writer) error {
		send := func(sink snapshot.Sink) error { return from.send(ctx, p, quiet, from.volume, sink) }
		if len(paths) > 0 {
			return writePart(w, name, paths, send)
		}

		tar := snapshot.NewTarWriter(w, "")
		defer tar.Close()
		return send(tar)
	})
}

// send sends the volume to sink under the name as, with progress. If a node fails, the next one that has the snapshot
// continues.
func (s *chosen) send(ctx context.Context, p *command.Program, quiet bool, as string, sink snapshot.Sink) (err error) {
	if !quiet {
		fmt.Fprintln(p.Err, "reading", s)
	}
	m, stop := showProgress(ctx, p, quiet, as)
	defer stop()
	if _, partial := sink.(snapshot.Selective); len(s.Volumes) == 1 && !partial {
		m.size.Store(s.Size)
	}
	once := &resuming{sink: sink, meter: m}
	for _, node := range s.Nodes {
		if err != nil {
			fmt.Fprintf(p.Err, "WARNING: %v; the next node continues\n", err)
		}
		once.seen = 0
		err = s.read(ctx, node, as, once)
		if err == nil || once.err != nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

// resuming is a snapshot.Sink that lets another node continue a failed transfer. Each attempt starts from the
// beginning, so it skips the calls that an earlier attempt has delivered.
type resuming struct {
	sink            snapshot.Sink
	meter           *meter
	seen, delivered int64
	err             error // of sink
}

func (r *resuming) deliver(bytes int, call func() error) error {
	r.seen++
	if r.seen > r.delivered {
		r.delivered, r.err = r.seen, call()
		r.meter.done.Add(int64(bytes))
	}
	return r.err
}

func (r *resuming) Entry(e *snapshot.Entry) error {
	return r.deliver(0, func() error { return r.sink.Entry(e) })
}

func (r *resuming) Block(index int64, data []byte) error {
	return r.deliver(len(data), func() error { return r.sink.Block(index, data) })
}

func (r *resuming) Hole(index, count int64) error {
	return r.deliver(0, func() error { return r.sink.Hole(index, count) })
}

func (r *resuming) Needs(path string) bool { return snapshot.Needs(r.sink, path) }

func (r *resuming) End() error { return r.deliver(0, r.sink.End) }
