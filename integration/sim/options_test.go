package sim

import (
	"cmp"
	"flag"
	"testing"
	"time"
)

// options define the size of a run. Those that are zero are derived from the others.
type options struct {
	agents, tasks, lost, replicas int
	zones                         int
	parallelism                   uint64
	witnesses                     int
	patience                      time.Duration
	report                        string
	verbose                       bool
	strict                        bool
	downlink                      float64
}

// The size of a run with -short.
const shortAgents, shortTasks = 30, 400

var flags options

func init() {
	flag.IntVar(&flags.agents, "agents", 0, "simulated nodes; 0: as many as suit a test")
	flag.IntVar(&flags.tasks, "tasks", 0, "tasks of all services together; 0: as many as suit a test")
	flag.IntVar(&flags.lost, "lost", 0, "nodes that are lost at once; 0: a tenth")
	flag.IntVar(&flags.replicas, "replicas", 0, "replicas of the service that is updated; 0: a quarter of the tasks")
	flag.Uint64Var(&flags.parallelism, "parallelism", 0, "of the update; 0: a twentieth of the replicas")
	flag.IntVar(&flags.witnesses, "witnesses", 5,
		"nodes that keep all assignments, to be compared with the store at the end")
	flag.DurationVar(&flags.patience, "patience", 3*time.Minute, "how long any step may take")
	flag.StringVar(&flags.report, "report", "", "write the report to this file, and as JSON beside it")
	flag.BoolVar(&flags.strict, "strict", false,
		"fail on a needless election or a live node given up; only for a machine that runs nothing else")
	flag.Float64Var(&flags.downlink, "downlink", 30, "what all nodes together can receive, in megabytes per second")
	flag.BoolVar(&flags.verbose, "sim.v", false, "show the managers' log")
}

// derived returns the options with those that follow from the others.
func (o options) derived() options {
	agents, tasks := defaultAgents, defaultTasks
	if testing.Short() {
		agents, tasks = shortAgents, shortTasks
	}
	o.agents, o.tasks = cmp.Or(o.agents, agents), cmp.Or(o.tasks, tasks)
	if o.lost == 0 {
		o.lost = max(1, o.agents/10)
	}
	if o.replicas == 0 {
		o.replicas = o.tasks / 4
	}
	if o.parallelism == 0 {
		o.parallelism = uint64(max(1, o.replicas/20))
	}
	o.zones = max(1, o.agents/zoneNodes)
	o.witnesses = min(o.witnesses, o.agents)
	return o
}
