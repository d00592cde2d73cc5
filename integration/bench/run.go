package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/peers"
	"github.com/meshswarm/meshswarm/integration/bench/report"
	"github.com/meshswarm/meshswarm/integration/bench/subject"
)

// runner does a run.
type runner struct {
	options
	report report.Report
}

func (r *runner) say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%4.0fs %s\n", time.Since(r.report.Time).Seconds(), fmt.Sprintf(format, args...))
}

// bench does a whole run. One that is interrupted or fails still prints the rows that it has, but writes no files.
func bench(ctx context.Context, o options) error {
	r := &runner{o, report.Report{Time: time.Now(), Machine: machine(ctx, o), Rounds: o.rounds,
		Seconds: o.each.Seconds()}}
	if err := subject.LoadImage(ctx); err != nil {
		return fmt.Errorf("make the tasks' image: %w", err)
	}
	err := r.wires(ctx)
	if err == nil {
		err = r.lines(ctx)
	}
	if len(r.report.Sections) == 0 {
		return cmp.Or(err, fmt.Errorf("no row matches %q: -list shows them", o.only))
	}
	r.report.Judge()
	if err := errors.Join(err, r.report.WriteTable(os.Stdout, "")); err != nil {
		return err
	}
	return write(&r.report, o.out)
}

func (r *runner) add(s report.Section) {
	if len(s.Rows) > 0 {
		r.report.Sections = append(r.report.Sections, s)
	}
}

// selected returns the metrics of a section that -only selects.
func selected[On any](o options, section string, metrics []metric[On]) []metric[On] {
	return slices.DeleteFunc(metrics, func(m metric[On]) bool {
		return !slices.ContainsFunc(m.rows, func(r harness.Row) bool { return o.selects(section, r.ID) })
	})
}

// wireSection is a section that is measured on the hosts with a wire.
type wireSection struct {
	id, title, note string
	offloads        bool
	metrics         []metric[*wired]
}

func wireSections(o options) []wireSection {
	all := []wireSection{
		{id: "node", title: "Within a node", metrics: selected(o, "node", onNode())},
		{id: "wire", title: "Over a wire", note: stallNote, metrics: selected(o, "wire", overWire())},
		{
			id: "veth", title: "Over a virtual wire, offloads on", note: stallNote, offloads: true,
			metrics: selected(o, "veth", overWire()),
		},
	}
	if o.sample() {
		return all[:2]
	}
	return all
}

// wires measures everything that needs no line.
func (r *runner) wires(ctx context.Context) (err error) {
	sections, memory := wireSections(r.options), r.selects("node", "memory")
	if !memory && !slices.ContainsFunc(sections, func(s wireSection) bool { return len(s.metrics) > 0 }) {
		return nil
	}
	bed, err := harness.NewBed()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, bed.Close()) }()
	r.say("starting two nodes")
	all, err := startPairs(ctx, bed, r.options, route{}, subject.Docker)
	if err != nil {
		return err
	}
	var rows []report.Row
	if memory { // before the nodes have worked
		r.say("node/memory")
		if rows, err = all.memory(ctx, r.options); err != nil {
			return fmt.Errorf("memory: %w", err)
		}
	}
	w := withPeers(ctx, all, r.programs)
	if err := r.calibrate(ctx, bed, w); err != nil {
		return err
	}
	for _, s := range sections {
		if err := all.offloads(ctx, s.offloads); err != nil {
			return err
		}
		for _, m := range s.metrics {
			r.say("%s/%s", s.id, m.rows[0].ID)
			pace := harness.Pace{Rounds: r.rounds, For: r.each, Log: r.say}
			if slices.Contains(longRows, m.rows[0].ID) {
				pace.For = max(r.each, r.longEach)
				for i := range m.rows {
					m.rows[i].Title += fmt.Sprintf(", rounds of %v", pace.For)
				}
			}
			got, err := bed.Run(ctx, harness.Trial{Load: m.load, Ways: m.ways(w), Rows: m.rows}, pace)
			if err != nil {
				r.add(report.Section{ID: s.id, Title: s.title, Note: s.note, Rows: rows})
				return err
			}
			rows = append(rows, got...)
		}
		r.add(report.Section{ID: s.id, Title: s.title, Note: s.note, Rows: rows})
		rows = nil
	}
	return nil
}

// calibrate measures the machine: only briefly, and without connections, if rows are selected.
func (r *runner) calibrate(ctx context.Context, bed *harness.Bed, w *wired) (err error) {
	each, over := 50*time.Millisecond, []harness.Way(nil)
	if h := w.pairs[0].hosts; r.only.String() == "" {
		r.say("calibrating")
		each, over = min(r.each, time.Second), []harness.Way{h.Loopback(), h.Veth(ctx), h.Wire()}
	}
	if err := w.offloads(ctx, false); err != nil {
		return err
	}
	r.report.Calibration, err = bed.Calibrate(ctx, each, over)
	return err
}

func (all pairs) offloads(ctx context.Context, on bool) (err error) {
	for _, p := range all {
		err = errors.Join(err, p.hosts.Offloads(ctx, on))
	}
	return err
}

// memory measures with smaller numbers if time is short.
func (all pairs) memory(ctx context.Context, o options) (rows []report.Row, err error) {
	n := subject.Scale{Flows: 16000, Published: 4000, Ports: 1000, Peers: 1000}
	if o.short {
		n = subject.Scale{Flows: 4000, Published: 500, Ports: 200, Peers: 500}
	}
	for _, p := range all {
		own, err := p.swarm.Memory(ctx, subject.MemoryWays{
			VIP:       p.way(p.spare.Space, p.far.VIP, loads.Port),
			Published: p.way(p.hosts.One, peers.AddrTwo, portFar),
		}, n, o.settle)
		if err != nil {
			return nil, err
		}
		for i := range rows {
			if rows[i].ID != "memory-peer" { // that is measured in this binary, not in the nodes'
				rows[i].Series = append(rows[i].Series, report.Series{Name: p.name, Values: own[i].Series[0].Values})
			}
		}
		if rows == nil {
			rows = own
		}
	}
	return rows, nil
}

// list prints the names of the rows that -only selects.
func list(o options) {
	names := func(section string, rows []harness.Row) {
		for _, r := range rows {
			fmt.Printf("%s/%s\n", section, r.ID)
		}
	}
	if o.selects("node", "memory") {
		fmt.Println("node/memory")
	}
	for _, s := range wireSections(o) {
		for _, m := range s.metrics {
			names(s.id, m.rows)
		}
	}
	for _, j := range jobs(o) {
		for _, id := range j.ids {
			fmt.Printf("%s/%s\n", j.section, id)
		}
	}
}

// write writes the results to a directory: RESULTS.md, results.json and a chart for each metric.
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
