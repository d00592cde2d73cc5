package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/subject"
)

// options are the flags of a run.
type options struct {
	rounds, lineRounds int
	each, lineEach     time.Duration
	// longEach replaces each for the rows whose goals are too close for short rounds.
	longEach time.Duration
	// lineWarm is added to the round trips for which a stream on a line is not counted.
	lineWarm time.Duration
	// settle is how long a node's memory must not fall before it is counted.
	settle time.Duration
	// lanes is the number of lines that are measured at the same time.
	lanes       int
	short, list bool
	only        *regexp.Regexp
	// node is the path of the meshswarm under test, before that of one to compare with, or empty.
	node, before string
	// programs is the directory with the peers that are built and not packaged.
	programs string
	// out is the directory for the results.
	out string
}

// selects reports whether -only matches a row's ID, alone or as SECTION/ID.
func (o options) selects(section, id string) bool {
	return o.only.MatchString(id) || o.only.MatchString(section+"/"+id)
}

// sample reports whether each kind of row is measured only once, on one wire or line: -short without -only.
func (o options) sample() bool { return o.short && o.only.String() == "" }

func (o options) binaries() []string {
	if o.before == "" {
		return []string{o.node}
	}
	return []string{o.node, o.before}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// run runs a hidden command, or the benchmark.
func run(ctx context.Context, args []string) error {
	if len(args) > 0 {
		switch args[0] {
		case "wait":
			<-ctx.Done()
			return nil
		case "serve":
			server, err := loads.Listen(loads.Port)
			if err != nil {
				return err
			}
			return server.Run(ctx)
		case "load", "hold":
			return load(ctx, args)
		case "peers":
			return manyPeers(ctx, args)
		}
	}
	o, err := parse(args)
	if err != nil {
		return err
	}
	if o.list {
		list(o)
		return nil
	}
	if os.Getuid() != 0 {
		return errors.New("it makes network namespaces, which needs root: sudo make bench")
	}
	return bench(ctx, o)
}

func parse(args []string) (options, error) {
	o := options{lineWarm: time.Second}
	var only string
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.IntVar(&o.rounds, "rounds", 5, "how often each way is measured")
	f.DurationVar(&o.each, "for", 800*time.Millisecond, "how long each time")
	f.DurationVar(&o.longEach, "long-for", 8*time.Second, "like -for, for host-mode ports and Docker's bridge")
	f.IntVar(&o.lineRounds, "line-rounds", 3, "like -rounds, for the rows with goals on lines")
	f.DurationVar(&o.lineEach, "line-for", 4*time.Second, "like -for, on lines")
	f.DurationVar(&o.settle, "settle", 2*time.Second,
		"how long memory must not fall before it counts; 130s leaves out what an idle node returns each minute")
	f.IntVar(&o.lanes, "lanes", 6, "how many lines are measured at the same time")
	f.BoolVar(&o.list, "list", false, "print the names of the rows, and measure nothing")
	f.StringVar(&o.before, "before", "", "another meshswarm, which is measured in turn as one more way of each row")
	f.BoolVar(&o.short, "short", false, "one short round, to check that everything works: the results mean little")
	f.StringVar(&only, "only", "", "measure only the rows whose ID or SECTION/ID matches this regular expression")
	f.StringVar(&o.node, "node", "bin/meshswarm", "the meshswarm to measure")
	f.StringVar(&o.programs, "programs", "bin/peers", "directory with gvproxy, gvforwarder, wireguard-go and coredns")
	f.StringVar(&o.out, "out", "",
		"directory for table, JSON and charts (default: integration/bench/results for a whole run, else bin/results)")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q", f.Arg(0))
	}
	if o.short {
		o.rounds, o.lineRounds = 1, 1
		o.each = 300 * time.Millisecond
		o.longEach = 300 * time.Millisecond
		o.lineEach = 500 * time.Millisecond
		o.lineWarm = 0
	}
	if min(o.rounds, o.lineRounds, o.lanes) < 1 {
		return o, errors.New("-rounds, -line-rounds and -lanes must be at least 1")
	}
	if o.out == "" {
		o.out = "integration/bench/results"
		if o.short || only != "" {
			o.out = "bin/results"
		}
	}
	var err error
	for _, path := range []*string{&o.node, &o.before, &o.programs} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return o, err
		}
	}
	o.only, err = regexp.Compile(only)
	return o, err
}

// load is a client: "load SPEC" prints its result, "hold SPEC" keeps connections open until a signal.
func load(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("usage: bench load|hold SPEC")
	}
	var spec loads.Spec
	if err := json.Unmarshal([]byte(args[1]), &spec); err != nil {
		return err
	}
	if args[0] == "hold" {
		return loads.Keep(ctx, spec, func() { fmt.Println(subject.Held) })
	}
	r, err := loads.Run(ctx, spec)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

func manyPeers(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("usage: bench peers N")
	}
	n, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	each, err := subject.PeerMemory(ctx, n)
	if err != nil {
		return err
	}
	fmt.Println(each)
	return nil
}
