package verify

import (
	"context"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// startDatabases starts the databases of a set, and removes the volumes that were read for that from unread.
func (r *run) startDatabases(
	ctx context.Context, s *state.VolumeSet, in *snapshot.Inspection, p *api.Part, unread map[string]string,
) error {
	databases, err := r.databases(ctx, s, in)
	if err != nil {
		return err
	}
	p.Database = len(databases) > 0
	if !p.Database {
		p.OnlyRead = "no database that meshswarm recognizes keeps its data in it"
		return nil
	}
	var reasons []string
	for _, d := range databases {
		outcome, err := r.start(ctx, d, in, unread)
		if err != nil {
			return err
		}
		switch {
		case outcome.Failure != "":
			remedy := "restore it with " + command("restore", s, "--as NAME") + " to look at its files, or " +
				"upload a new snapshot with " + command("snapshot", s)
			fail(p, remedy, "%s: %s", d.Service(), outcome.Failure)
			p.Node = outcome.Node
			return nil
		case outcome.Declined != "":
			reasons = append(reasons, d.Service()+": "+outcome.Declined)
		default:
			p.Node = outcome.Node
		}
	}
	p.OnlyRead = strings.Join(reasons, "; ")
	if p.OnlyRead == "" {
		p.Result = api.PartStarted
	}
	return nil
}

// start starts one database. The error is about reading its snapshot.
func (r *run) start(
	ctx context.Context, d Database, in *snapshot.Inspection, unread map[string]string,
) (Outcome, error) {
	if d.verdict != (Outcome{}) {
		return d.verdict, nil
	}
	if r.Start == nil {
		return Outcome{Declined: "only a swarm starts databases, so run `meshswarm backup --verify` without " +
			"--outside as well"}, nil
	}
	r.Progress("Restoring and starting " + d.Service())
	var unreadable error
	outcome := r.Start(ctx, d, func(sink snapshot.Sink) error {
		to := &watchedSink{sink: sink}
		err := d.restore(ctx, to)
		if err == nil {
			unreadable = nil // of an attempt with another node
			for name := range d.volumesIn(in) {
				delete(unread, name)
			}
		} else if !to.failed {
			unreadable = err
		}
		return err
	})
	if outcome.Failure != "" && d.mayBeClient() {
		outcome = Outcome{Declined: "its command may not start a server, and " + outcome.Failure}
	}
	return outcome, unreadable
}

// restore sends the database's volumes from all its snapshots to a sink, as one pass.
func (d *Database) restore(ctx context.Context, sink snapshot.Sink) error {
	for _, in := range d.snapshots() {
		if err := in.Restore(ctx, d.volumesIn(in), unended{sink}); err != nil {
			return err
		}
	}
	return sink.End()
}

// unended is a sink whose pass goes on after End.
type unended struct{ snapshot.Sink }

func (unended) End() error { return nil }

// watchedSink tells the errors of a sink from those of the store.
type watchedSink struct {
	sink   snapshot.Sink
	failed bool
}

func (w *watchedSink) note(err error) error {
	w.failed = w.failed || err != nil
	return err
}

func (w *watchedSink) Entry(e *snapshot.Entry) error    { return w.note(w.sink.Entry(e)) }
func (w *watchedSink) Block(i int64, data []byte) error { return w.note(w.sink.Block(i, data)) }
func (w *watchedSink) Hole(i, count int64) error        { return w.note(w.sink.Hole(i, count)) }
func (w *watchedSink) End() error                       { return w.note(w.sink.End()) }
