package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

const snapshotTable = "table {{.ID}}\t{{.Taken}}\t{{.Age}}\t{{.Volumes}}\t{{.Size}}\t{{.Where}}"

// snapshotChoice is the flags that name a snapshot, and where it is read.
type snapshotChoice struct {
	id, time, file, dataDir string
	// asTaken leaves out the WAL, unless --time asks for it.
	asTaken bool
}

func (c *snapshotChoice) offSiteFlag() cli.Flag {
	return flags.String(&c.file, "outside", "Read snapshots from the directory or bucket that this file describes")
}

func (c *snapshotChoice) dataDirFlag() cli.Flag {
	return flags.String(&c.dataDir, "data-dir", "Read snapshots from this data directory of a node, running or not")
}

func (c *snapshotChoice) idFlag() cli.Flag {
	return flags.String(&c.id, "snapshot", `ID of the snapshot, or "newest"`)
}

// notEmpty refuses an empty value, as from an unset variable, for the flags that choose what a command acts on.
func notEmpty(c *cli.Context) error {
	for _, name := range []string{"as", "data-dir", "outside", "remove", "snapshot", "time"} {
		if c.IsSet(name) && c.String(name) == "" {
			return fmt.Errorf("--%s needs a value", name)
		}
	}
	return nil
}

// explicitID returns the ID, or "" for the newest snapshot.
func (c *snapshotChoice) explicitID() string {
	if c.id == "newest" {
		return ""
	}
	return c.id
}

// store is a source of snapshots that the command reads by itself: an off-site store, or a node's data directory.
type store interface {
	fmt.Stringer
	Snapshots(ctx context.Context) (headers []snapshot.Header, unreadable int, err error)
	Find(ctx context.Context, h *snapshot.Header) (*snapshot.Repository, error)
}

// catalog is the snapshots of the swarm's nodes, or of a store.
type catalog struct {
	snapshots []api.Snapshot
	swarm     api.Client // without a Node if there is a store
	store     store
	// until limits how far each snapshot's WAL is followed (its Reach); zero for no limit.
	until time.Time
	// spans has the times that can be restored, by set. It may lack them.
	spans map[string][]snapshot.Span
}

// list returns the snapshots that contain VOLUME[@NODE], or all snapshots if VOLUME is "". With --outside or --data-dir
// it needs no node.
func (c *snapshotChoice) list(ctx context.Context, p *command.Program, name string) (*catalog, error) {
	volume, node := state.SplitVolumeRef(name)
	all, err := c.listVolume(ctx, p, volume)
	if err != nil || node == "" || len(all.snapshots) == 0 {
		return all, err
	}

	holders := holdersOf(all.snapshots)
	all.snapshots = ofNode(all.snapshots, node)
	if len(all.snapshots) == 0 {
		return nil, fmt.Errorf("none of the snapshots is from node %s: name one of %s", node,
			strings.Join(holders, ", "))
	}
	return all, nil
}

// listVolume is list for all nodes.
func (c *snapshotChoice) listVolume(ctx context.Context, p *command.Program, volume string) (*catalog, error) {
	replays, until, err := c.replays()
	if err != nil {
		return nil, err
	}
	if c.file == "" && c.dataDir == "" {
		return listNodes(ctx, p, volume, replays, until)
	}
	all, err := c.listLocally(ctx, p, volume)
	if err != nil || !replays {
		return all, err
	}
	return all, all.findWAL(ctx, until)
}

// listNodes is list for the swarm's nodes.
func listNodes(
	ctx context.Context, p *command.Program, volume string, replays bool, until time.Time,
) (*catalog, error) {
	node, err := p.Client()
	if err != nil {
		return nil, err
	}
	var list api.SnapshotList
	if swarm := api.New(node); replays {
		list, err = swarm.SnapshotsWithWAL(ctx, volume, until)
	} else {
		list, err = swarm.Snapshots(ctx, volume)
	}
	for _, w := range list.Warnings {
		fmt.Fprintln(p.Err, "WARNING: "+w)
	}
	all := &catalog{snapshots: list.Snapshots, swarm: api.New(node), until: until, spans: list.Spans}
	return all, suggestDataDir(ctx, node, err)
}

// findWAL sets the Reach of a store's snapshots: the point to which PostgreSQL's WAL can advance each of them.
func (c *catalog) findWAL(ctx context.Context, until time.Time) error {
	c.until = until
	runs := map[string][]snapshot.Header{} // a run is in one repository, and a set may have two
	for _, s := range c.snapshots {
		if s.WAL != nil {
			runs[s.Run()] = append(runs[s.Run()], s.Header)
		}
	}
	for _, headers := range runs {
		src, err := c.store.Find(ctx, &headers[0])
		if err != nil {
			return err
		}
		points, err := snapshot.Reaches(ctx, src, headers, until)
		if err != nil {
			return err
		}
		for i, s := range c.snapshots {
			if point, ok := points[s.ID]; ok {
				c.snapshots[i].Reach = map[string]snapshot.WALPoint{s.Nodes[0]: point}
			}
		}
	}
	return nil
}

// listLocally is list for the store that the flags name.
func (c *snapshotChoice) listLocally(ctx context.Context, p *command.Program, volume string) (*catalog, error) {
	switch {
	case c.file != "" && c.dataDir != "":
		return nil, errors.New("--outside and --data-dir both say where the snapshots are: use one of them")
	case c.dataDir != "":
		return listStore(ctx, p, snapshot.DataDir(c.dataDir), c.dataDir, volume)
	}
	offSite, _, err := snapshot.ReadOffSite(c.file)
	if err != nil {
		return nil, err
	}
	return listStore(ctx, p, offSite, state.OffSite, volume)
}

// suggestDataDir adds advice on --data-dir, which needs no manager, if a node has refused because it is not a manager.
func suggestDataDir(ctx context.Context, node *client.Client, err error) error {
	if api.StatusOf(err) != http.StatusServiceUnavailable {
		return err
	}
	if info, failed := node.Info(ctx); failed != nil || info.Swarm.ControlAvailable {
		return err
	}
	return fmt.Errorf("%w\nWithout a manager, `meshswarm volume snapshots --data-dir DIR` lists the snapshots in a "+
		"node's data directory (by default /var/lib/meshswarm or ~/.local/share/meshswarm). `volume export` reads "+
		"them with the same flag, and `volume restore` brings them into a new swarm", err)
}

// listStore is list for a store. place stands for it in the snapshots' Nodes.
func listStore(ctx context.Context, p *command.Program, from store, place, volume string) (*catalog, error) {
	headers, unreadable, err := from.Snapshots(ctx)
	if err != nil {
		return nil, err
	}
	if unreadable > 0 {
		fmt.Fprintf(p.Err, "WARNING: %d snapshots in %s are damaged or have another key\n", unreadable, from)
	}
	all := &catalog{store: from}
	for _, h := range headers {
		if volume == "" || h.Has(volume) {
			all.snapshots = append(all.snapshots, api.Snapshot{Header: h, Nodes: []string{place}})
		}
	}
	if volume != "" && len(all.snapshots) == 0 {
		return nil, notInStoreError{from, volume}
	}
	return all, nil
}

// notInStoreError says that a store has no snapshot of a volume.
type notInStoreError struct {
	store  store
	volume string
}

func (e notInStoreError) Error() string {
	return fmt.Sprintf("%s has no snapshots of volume %s", e.store, e.volume)
}

// chosen is one volume in one snapshot.
type chosen struct {
	api.Snapshot
	catalog *catalog
	volume  string
	// upTo is how far WAL is added to it.
	upTo snapshot.WALPoint
}

// choose finds the snapshot that the flags name. Without an ID, it chooses the latest state that the snapshots and
// their WAL can restore, or the last state before --time.
func (c *snapshotChoice) choose(ctx context.Context, p *command.Program, volume string) (*chosen, error) {
	all, err := c.list(ctx, p, volume)
	if err != nil {
		return nil, err
	}
	if len(all.snapshots) == 0 {
		return nil, fmt.Errorf("found no snapshot of volume %s", volume)
	}
	candidates, set := all.snapshots, all.snapshots[0].Set
	hasSeveralSets := slices.ContainsFunc(all.snapshots, func(s api.Snapshot) bool { return s.Set != set })
	if c.explicitID() != "" {
		i := slices.IndexFunc(all.snapshots, func(s api.Snapshot) bool { return s.ID == c.id })
		if i < 0 {
			return nil, all.missing(ctx, volume, c.id)
		}
		candidates = all.snapshots[i : i+1]
		// The user had to name a snapshot, and may want the latest state.
		if hasSeveralSets && all.store != nil && c.time == "" && !c.asTaken {
			if err := all.warnOfWAL(ctx, p.Err, candidates[0]); err != nil {
				return nil, err
			}
		}
	} else if holders := holdersOf(all.snapshots); len(holders) > 1 {
		return nil, fmt.Errorf("there are snapshots of several volumes with the name %s, from the nodes %s: name one "+
			"as in %[1]s@%[3]s, or choose one with --snapshot ID%s", volumeOf(volume), strings.Join(holders, ", "),
			holders[0], all.choices())
	} else if hasSeveralSets {
		return nil, fmt.Errorf("there are snapshots of several volumes with the name %s, from other swarms or from "+
			"before a removal: choose one with --snapshot ID%s", volume, all.choices())
	}
	best, err := latest(candidates, all.until)
	if err != nil {
		return nil, all.suggestOffSite(ctx, volume, err)
	}
	best, upTo := furthest(best)
	return &chosen{Snapshot: best, catalog: all, volume: volumeOf(volume), upTo: upTo}, nil
}

// warnIfEarly prints a warning if the chosen state is well before --time.
func (s *chosen) warnIfEarly(p *command.Program) {
	at, lag := instantOf(s.Snapshot), ""
	if s.WAL != nil {
		lag = " An off-site store gets the WAL up to a minute after the nodes."
	}

	if early := s.catalog.until.Sub(at); early > idleTolerance && !rests(s.catalog.snapshots, s.Snapshot) {
		fmt.Fprintf(p.Err, "WARNING: the last state before that time is from %s, so any writes of the next %s are "+
			"missing.%s\n", at.Local().Format(zonedTime), early.Round(time.Second), lag)
	}
}

// String says which snapshot it is, and how old.
func (s *chosen) String() string {
	if at := s.upTo.Time; !at.IsZero() {
		return fmt.Sprintf("snapshot %s with the WAL until %s (%s)", s.ID, at.Local().Format(time.DateTime),
			output.Ago(at))
	}
	return fmt.Sprintf("snapshot %s of %s (%s)", s.ID, s.Time.Local().Format(time.DateTime), output.Ago(s.Time))
}

// read sends the volume to sink from one of the snapshot's Nodes, under the name as.
func (s *chosen) read(ctx context.Context, node, as string, sink snapshot.Sink) error {
	if s.catalog.store == nil {
		return s.catalog.swarm.ReadWithWAL(ctx, s.volume, s.ID, node, as, s.upTo, sink)
	}
	src, err := s.catalog.store.Find(ctx, &s.Header)
	if err != nil {
		return err
	}
	names := map[string]string{s.volume: as}
	if s.upTo.Index > 0 {
		wal, err := snapshot.OpenWAL(ctx, src, []snapshot.Header{s.Header})
		if err != nil {
			return err
		}
		sink = wal.Overlay(ctx, &s.Header, s.upTo, names, sink)
	}
	return snapshot.Restore(ctx, src, s.ID, names, sink)
}

func snapshotsCommand(p *command.Program) *cli.Command {
	var choice snapshotChoice
	var list command.ListFlags
	var on string
	return &cli.Command{
		Name: "snapshots", Usage: "Show the snapshots of all volumes, or of one", ArgsUsage: "[VOLUME]",
		Description: "It shows those on the nodes, or those in a directory or bucket. --outside and --data-dir need " +
			"no swarm.\n" + refUsage,
		Flags: []cli.Flag{choice.dataDirFlag(), flags.String(&list.Format, "format", command.FormatUsage),
			flags.String(&on, "node", "Show only the snapshots of this node's volumes"),
			choice.offSiteFlag(), flags.Bool(&list.Quiet, "quiet,q", "Print only the IDs")},
		Action: func(c *cli.Context) error {
			if err := cmp.Or(command.MaxArgs(c, 1), notEmpty(c)); err != nil {
				return err
			}
			var all *catalog
			err := choice.withSnapshots(c.Context, p, c.Args().First(), on, func(name string) (err error) {
				all, err = choice.list(c.Context, p, name)
				return err
			})
			if err != nil {
				return err
			}
			if all.store != nil && !list.Quiet {
				if err := all.findSpans(c.Context); err != nil {
					return err
				}
			}
			names := func(id string) string { return id }
			if all.store == nil {
				names = nodeNames(c.Context, all.swarm.Node)
			}
			header := &snapshotRow{Header: formatter.SubHeaderContext{
				"ID": "ID", "Taken": "TAKEN", "Age": "AGE", "Volumes": "VOLUMES", "Services": "SERVICES",
				"Size": "SIZE", "Files": "FILES", "Holder": "HOLDER", "Where": "WHERE", "Reason": "REASON",
				"WAL": "WAL UNTIL", "Span": "SPAN",
			}}
			table := snapshotTable
			if slices.ContainsFunc(all.snapshots, func(s api.Snapshot) bool { return len(s.Reach) > 0 }) {
				table += "\t{{.WAL}}"
			}
			if slices.ContainsFunc(all.snapshots, func(s api.Snapshot) bool { return s.Reason != "" }) {
				table += "\t{{.Reason}}"
			}
			if all.store != nil && len(holdersOf(all.snapshots)) > 1 { // WHERE does not tell them apart
				table += "\t{{.Holder}}"
			}
			err = output.Table(list.Formatter(p, table, ""), header, all.snapshots,
				func(s api.Snapshot) formatter.SubContext {
					return &snapshotRow{s: s, span: all.spanOf(s), names: names}
				})
			if err == nil && !list.Quiet && list.Format == "" { // scripts read the rows of the standard output
				all.printSpans(p.Err)
				all.printOffSite(c.Context, p.Err, c.Args().First())
			}
			return err
		},
	}
}

// snapshotRow has the columns of volume snapshots; its methods are the fields of --format.
type snapshotRow struct {
	formatter.HeaderContext
	s     api.Snapshot
	span  snapshot.Span
	names func(id string) string
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *snapshotRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *snapshotRow) ID() string       { return r.s.ID }
func (r *snapshotRow) Taken() string    { return r.s.Time.Local().Format(time.DateTime) }
func (r *snapshotRow) Age() string      { return units.HumanDuration(time.Since(r.s.Time)) }
func (r *snapshotRow) Services() string { return strings.Join(r.s.Services, ",") }
func (r *snapshotRow) Size() string     { return units.BytesSize(float64(r.s.Size)) }
func (r *snapshotRow) Files() int64     { return r.s.Files }
func (r *snapshotRow) Holder() string   { return r.s.Node }

func (r *snapshotRow) Reason() string {
	if r.s.Kept {
		return output.OneLine(r.s.Reason) + " (kept)"
	}
	return output.OneLine(r.s.Reason)
}

// WAL is the time up to which the snapshot can be restored with PostgreSQL's WAL.
func (r *snapshotRow) WAL() string {
	_, point := furthest(r.s)
	if point.Index == 0 {
		return ""
	}
	if r.span.Broken {
		point.Time = r.span.To
	}
	return point.Time.Local().Format(time.DateTime)
}

// Span is the time around the snapshot of which every second can be restored.
func (r *snapshotRow) Span() string {
	if r.span.To.IsZero() {
		return ""
	}
	return spanText(r.span)
}

func (r *snapshotRow) Volumes() string {
	var names []string
	for _, v := range r.s.Volumes {
		names = append(names, memberName(v))
	}
	return strings.Join(names, ",")
}

func (r *snapshotRow) Where() string {
	var names []string
	for _, id := range r.s.Nodes {
		names = append(names, r.names(id))
	}
	if r.s.Spared {
		return strings.Join(names, ",") + " (spared)"
	}
	return strings.Join(names, ",")
}
