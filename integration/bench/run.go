package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/report"
	"github.com/meshswarm/meshswarm/integration/bench/subject"
)

// bench does a whole run.
func bench(ctx context.Context, o options) (err error) {
	bed, err := harness.NewBed()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, bed.Close()) }()
	begin := time.Now()
	say := func(format string, args ...any) {
		fmt.Fprintf(os.Stderr, "%4.0fs "+format+"\n", append([]any{time.Since(begin).Seconds()}, args...)...)
	}

	say("starting two nodes")
	b, err := build(ctx, bed, o)
	if err != nil {
		return err
	}
	if err := b.tasks(ctx); err != nil {
		return err
	}
	local := report.Section{ID: "node", Title: "Within a node"}
	if o.only.MatchString("memory") {
		say("memory")
		if local.Rows, err = b.memory(ctx, o); err != nil {
			return fmt.Errorf("memory: %w", err)
		}
	}
	say("starting the peers")
	if err := b.peers(ctx, o); err != nil {
		return err
	}
	r := report.Report{Time: begin, Machine: machine(ctx, o), Rounds: o.rounds, Seconds: o.each.Seconds()}
	say("calibrating")
	if err := b.hosts.Offloads(ctx, false); err != nil {
		return err
	}
	if r.Calibration, err = bed.Calibrate(ctx, min(o.each, time.Second),
		[]harness.Way{b.hosts.Loopback(), b.veth, b.hosts.Wire()}); err != nil {
		return err
	}
	pace := harness.Pace{Rounds: o.rounds, For: o.each, Log: say}
	measure := func(s *report.Section, trials []harness.Trial) error {
		for _, t := range trials {
			if !slices.ContainsFunc(t.Rows, func(r harness.Row) bool { return o.only.MatchString(r.ID) }) {
				continue
			}
			say("%s: %s", s.Title, t.Rows[0].Title)
			rows, err := bed.Run(ctx, t, pace)
			if err != nil {
				return err
			}
			s.Rows = append(s.Rows, rows...)
		}
		return nil
	}
	if err := measure(&local, b.onNode()); err != nil {
		return err
	}
	add := func(s report.Section) {
		if len(s.Rows) > 0 {
			r.Sections = append(r.Sections, s)
		}
	}
	add(local)
	for _, s := range []struct {
		report.Section
		offloads bool
	}{
		{report.Section{ID: "wire", Title: "Over a wire"}, false},
		{report.Section{ID: "veth", Title: "Over a virtual wire, offloads on"}, true},
	} {
		if err := b.hosts.Offloads(ctx, s.offloads); err != nil {
			return err
		}
		if err := measure(&s.Section, b.overWire()); err != nil {
			return err
		}
		add(s.Section)
	}
	r.Judge()
	say("done")
	if err := r.WriteTable(os.Stdout, ""); err != nil {
		return err
	}
	return write(&r, o.out)
}

// memory measures with smaller numbers if time is short.
func (b *built) memory(ctx context.Context, o options) ([]report.Row, error) {
	n := subject.Scale{Flows: 16000, Published: 4000, Ports: 1000, Peers: 1000}
	if o.short {
		n = subject.Scale{Flows: 4000, Published: 500, Ports: 200, Peers: 500}
	}
	return b.swarm.Memory(ctx, subject.MemoryWays{
		VIP:       ours(b.spare.Space, b.far.VIP, 9000),
		Published: ours(b.hosts.One, "198.18.0.2", portFar),
	}, n)
}

// write writes the results to a folder: RESULTS.md, results.json and a picture for each metric.
func write(r *report.Report, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	old, err := filepath.Glob(filepath.Join(dir, "*.svg"))
	if err != nil {
		return err
	}
	for _, path := range old {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	files := map[string]func(io.Writer) error{
		"results.json": r.WriteJSON,
		"RESULTS.md": func(w io.Writer) error {
			_, err := fmt.Fprint(w, "# The data plane beside its peers\n\n`make bench` writes this page.\n\n")
			if err != nil {
				return err
			}
			return r.WriteTable(w, "") // without links: only this file is committed
		},
	}
	for _, s := range r.Sections {
		for _, row := range s.Rows {
			files[row.File(s)] = row.WriteSVG
		}
	}
	for name, fill := range files {
		if err := create(filepath.Join(dir, name), fill); err != nil {
			return err
		}
	}
	return nil
}

func create(path string, fill func(io.Writer) error) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return fill(f)
}
