package sched

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// TestScenarios runs testdata/*.txt: paragraphs of commands, each followed by "----" and what they print.
//
//test:tags unraced
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, f := range files {
		t.Run(strings.TrimSuffix(filepath.Base(f), ".txt"), func(t *testing.T) {
			data, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			got := runScenario(t, string(data))
			if updatetest.Requested(t).Results {
				if err := os.WriteFile(f, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if d := cmp.Diff(string(data), got); d != "" {
				t.Errorf("scenario went another way (-want +got); %s:\n%s", updatetest.Hint, d)
			}
		})
	}
}

// runScenario returns the text with the current results instead of the golden ones.
func runScenario(t *testing.T, text string) string {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	defer s.close()
	var out strings.Builder
	for i, para := range strings.Split(strings.TrimRight(text, "\n"), "\n\n") {
		if i > 0 {
			out.WriteString("\n")
		}
		commands, _, _ := strings.Cut(para, "\n----")
		var printed strings.Builder
		for line := range strings.Lines(commands) {
			line = strings.TrimSpace(line)
			if line != "" && !strings.HasPrefix(line, "#") {
				printed.WriteString(s.command(strings.Fields(line)))
			}
		}
		out.WriteString(strings.TrimRight(commands, "\n") + "\n")
		if printed.Len() > 0 {
			out.WriteString("----\n" + printed.String())
		}
	}
	return out.String()
}

type scenario struct {
	*world
	specs   map[string]map[string][]string // options of services and nodes, by name
	created []string                       // services
	backup  state.View                     // of the volume sets
}

func (s *scenario) command(f []string) string {
	s.t.Helper()
	arg := func(i int) string {
		if i < len(f) {
			return f[i]
		}
		return ""
	}
	switch f[0] {
	case "node":
		s.node(f[1], f[2:])
	case "reboot": // reboot NODE: it is ready again, and its tasks have ended with the machine
		for _, t := range s.store.View().TasksByNode(f[1]) {
			if !preassigned(t) {
				s.report(t.ID, swarm.TaskStateShutdown, "rebooted")
			}
		}
		s.node(f[1], []string{"state=ready"})
	case "rmnode":
		s.removeNode(f[1])
	case "network":
		s.network(f[1], f[2:])
	case "rmnetwork":
		n := s.store.View().NetworkByName(f[1]).Clone()
		n.PendingDelete = true
		s.apply(state.Op{Action: state.Update, Object: n, Expected: n.Modified})
	case "service":
		s.service(f[1], f[2:])
	case "coming": // coming SERVICE OPTION…: a deploy in progress is going to create it
		s.coming(serviceSpec(f[1], s.options("service "+f[1], f[2:])))
	case "rm":
		c := s.store.View().ServiceByName(f[1]).Clone()
		c.PendingDelete = true
		s.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
	case "work":
		s.work()
	case "prepare": // the nodes prepare the tasks that are held until the old ones have stopped
		s.prepare()
	case "think":
		s.settle()
	case "leader":
		s.lead()
	case "advance":
		d, err := time.ParseDuration(f[1])
		if err != nil {
			s.t.Fatal(err)
		}
		s.advance(d)
	case "report": // report SERVICE.SLOT|SERVICE.NODE|TASK STATE message
		id := f[1]
		if name, place, ok := strings.Cut(id, "."); ok {
			id = s.taskAt(name, place).ID
		}
		s.report(id, swarm.TaskState(f[2]), strings.Join(f[3:], " "))
		s.settle()
	case "served": // served SERVICE.SLOT: its node has seen that the task is a server
		name, place, _ := strings.Cut(f[1], ".")
		t := s.taskAt(name, place).Clone()
		t.Served = true
		s.apply(state.Op{Action: state.Update, Object: t, Expected: t.Modified})
		s.settle()
	case "servers": // prints the running tasks that are known as servers
		var out strings.Builder
		for _, t := range s.store.View().Tasks() {
			if t.Served && serves(t) {
				out.WriteString(t.ID + " is a server\n")
			}
		}
		return out.String()
	case "finish": // finish SERVICE: the job's running tasks complete
		for _, t := range s.store.View().TasksByService(s.store.View().ServiceByName(f[1]).ID) {
			if live(t) && t.Status.State == swarm.TaskStateRunning {
				s.report(t.ID, swarm.TaskStateComplete, "finished")
			}
		}
		s.settle()
	// Crash SERVICE.SLOT|SERVICE.NODE TIMES: the task fails at once, repeatedly; prints the delay of each restart.
	case "crash":
		return s.crash(f[1], f[2])
	case "volume": // volume NODE NAME [SERVICE|unclaimed]: created by hand, or long ago for a service
		s.makeVolume(f[1], s.describedVolume(f[2], f[3:]))
		if len(f) == 3 {
			s.replaceLostVolume(f[1], f[2])
		}
	case "path": // path NODE KIND PATH SERVICE [unused]: the node reports it for slot 1
		n := s.store.View().Node(f[1]).Clone()
		n.Paths = slices.DeleteFunc(n.Paths, func(p state.DataPath) bool { return p.Path == f[3] })
		n.Paths = append(n.Paths, state.DataPath{
			Kind: state.PathKind(f[2]), Path: f[3], Service: f[4], Slot: 1, Created: s.clock.Now().Unix(),
			Unused: len(f) > 5,
		})
		s.apply(state.Op{Action: state.Update, Object: n, Expected: n.Modified})
	case "rmvolume", "write", "keep", "claims", "level", "forget", "waits":
		return s.dataCommand(f)
	case "storage": // storage NAME OPTION=VALUE: a cluster volume
		s.clusterVolume(f[1], f[2:])
	case "set":
		return s.setCommand(f[1:])
	case "offsite":
		return s.backupCommand(f[1:])
	case "uses":
		return s.uses()
	case "volumes":
		return s.volumes()
	case "rollback":
		s.rollback(f[1])
	case "history": // history LIMIT: how many tasks a place keeps
		n, err := strconv.ParseInt(f[1], 10, 64)
		if err != nil {
			s.t.Fatal(err)
		}
		s.cluster(func(spec *swarm.Spec) { spec.Orchestration.TaskHistoryRetentionLimit = &n })
	case "logs": // logs SERVICE.SLOT: the task's default log driver
		name, place, _ := strings.Cut(f[1], ".")
		return s.taskAt(name, place).LogDriver.Name + "\n"
	case "log": // log DRIVER: the swarm's default
		s.cluster(func(spec *swarm.Spec) { spec.TaskDefaults.LogDriver = &swarm.Driver{Name: f[1]} })
	case "rebalance":
		return s.rebalance(f[1])
	case "explain":
		return s.explain(f[1])
	case "tasks":
		return s.tasks(arg(1))
	case "services":
		return s.services()
	case "networks":
		return s.networks()
	case "nodes":
		return s.nodes()
	case "spec": // the service's current and previous spec
		v := s.store.View().ServiceByName(f[1])
		before := "none"
		if p := v.PreviousSpec; p != nil {
			before = fmt.Sprintf("%s ×%d", p.TaskTemplate.ContainerSpec.Image, *p.Mode.Replicated.Replicas)
		}
		return fmt.Sprintf("%s ×%d, before: %s\n", v.Spec.TaskTemplate.ContainerSpec.Image,
			*v.Spec.Mode.Replicated.Replicas, before)
	case "spread":
		return s.spread(f[1])
	case "observe", "answers", "former", "readiness", "hook", "oneoff", "attach", "discard", "awaits", "changed",
		"files", "unchanged":
		return s.deployCommand(f)
	default:
		return s.runCommand(f)
	}
	return ""
}

// cluster changes the swarm's spec.
func (s *scenario) cluster(change func(*swarm.Spec)) {
	c := s.store.View().Cluster().Clone()
	change(&c.Spec)
	s.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
}

// crash makes the task of a place fail as soon as it runs, and prints how long it took each time until the next one
// ran.
func (s *scenario) crash(place, times string) string {
	name, at, _ := strings.Cut(place, ".")
	n, _ := strconv.Atoi(times)
	var waits []string
	for range n {
		t := s.taskAt(name, at)
		s.report(t.ID, swarm.TaskStateFailed, "crash")
		s.work()
		from, wait := s.clock.Now(), "for ever"
		for s.clock.Now().Sub(from) < time.Hour {
			i := s.loop.parts.board.service(t.ServiceID).currentTasks(t.Place())
			if len(i) > 0 && i[0].Status.State == swarm.TaskStateRunning {
				wait = s.clock.Now().Sub(from).String()
				break
			}
			s.advance(time.Second)
			s.work()
		}
		waits = append(waits, wait)
	}
	return "restarted after " + strings.Join(waits, ", ") + "\n"
}

// options merges key=value arguments into the earlier options of an object. A key may appear several times.
func (s *scenario) options(name string, args []string) map[string][]string {
	o := s.specs[name]
	if o == nil {
		o = map[string][]string{}
		s.specs[name] = o
	}
	fresh := map[string]bool{}
	for _, a := range args {
		k, v, _ := strings.Cut(a, "=")
		if !fresh[k] {
			o[k] = nil
		}
		fresh[k] = true
		if v != "" || !strings.Contains(a, "=") {
			o[k] = append(o[k], v)
		}
	}
	return o
}

func one(o map[string][]string, key, fallback string) string {
	if len(o[key]) > 0 {
		return o[key][0]
	}
	return fallback
}

func number(o map[string][]string, key string, fallback float64) float64 {
	if len(o[key]) == 0 {
		return fallback
	}
	f, err := strconv.ParseFloat(o[key][0], 64)
	if err != nil {
		panic(err)
	}
	return f
}

func duration(o map[string][]string, key string) time.Duration {
	d, err := time.ParseDuration(one(o, key, "0s"))
	if err != nil {
		panic(err)
	}
	return d
}

func (s *scenario) network(name string, args []string) {
	o := s.options("network "+name, args)
	n := &state.Network{ID: "net-" + name}
	n.Spec.Name = name
	_, n.Spec.Internal = o["internal"]
	_, n.Spec.Ingress = o["ingress"]
	if len(o["subnet"]) > 0 {
		n.Spec.IPAMOptions = &swarm.IPAMOptions{}
		for _, p := range o["subnet"] {
			c := swarm.IPAMConfig{Subnet: p, Range: one(o, "range", "")}
			n.Spec.IPAMOptions.Configs = append(n.Spec.IPAMOptions.Configs, c)
		}
	}
	s.apply(state.Op{Action: state.Create, Object: n})
}

// table formats rows of tab-separated cells.
func table(rows ...string) string {
	var buf bytes.Buffer
	w := tabwriter.NewWriter(&buf, 0, 0, 2, ' ', 0)
	for _, r := range rows {
		fmt.Fprintln(w, r)
	}
	w.Flush()
	var out strings.Builder
	for line := range strings.Lines(buf.String()) {
		out.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return out.String()
}

func (s *scenario) tasks(service string) string {
	tasks := s.store.View().Tasks()
	slices.SortFunc(tasks, func(a, b *state.Task) int {
		if c := strings.Compare(a.ServiceName, b.ServiceName); c != 0 {
			return c
		}
		if c := comparePlaces(a.Place(), b.Place()); c != 0 {
			return c
		}
		return byAge(b, a)
	})
	rows := []string{"TASK\tID\tVERSION\tNODE\tDESIRED\tSTATE\tADDRESSES\tMESSAGE"}
	for _, t := range tasks {
		if service != "" && t.ServiceName != service {
			continue
		}
		var addrs []string
		for _, n := range t.Networks {
			for _, a := range n.Addresses {
				addrs = append(addrs, a.Addr().String())
			}
		}
		message := t.Status.Message
		if t.Status.Err != "" {
			message += ": " + t.Status.Err
		}
		version := strconv.FormatUint(uint64(uint32(t.SpecVersion)), 10)
		if t.DesiredState == swarm.TaskStateComplete || t.Iteration > 0 {
			version += fmt.Sprintf("@%d", t.Iteration)
		}
		desired := t.DesiredState
		if t.Unreachable {
			desired = "kept"
		}
		place := placeName(t.Place())
		if t.Hook {
			place = t.HookName()
		}
		rows = append(rows, fmt.Sprintf("%s.%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s", t.ServiceName, place, t.ID,
			version, or(t.NodeID), desired,
			t.Status.State, or(strings.Join(addrs, ",")), message))
	}
	return table(rows...)
}

func placeName(p state.Place) string {
	if p == state.HookPlace {
		return state.PreStartName
	}
	if p.Slot > 0 {
		return strconv.Itoa(p.Slot)
	}
	return p.NodeID
}

func or(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func (s *scenario) services() string {
	rows := []string{"SERVICE\tVERSION\tVIPS\tPORTS\tUPDATE"}
	for _, v := range s.store.View().Services() {
		var vips, ports []string
		for _, a := range v.Endpoint.VirtualIPs {
			vips = append(vips, a.Addr)
		}
		for _, p := range v.Endpoint.Ports {
			ports = append(ports, fmt.Sprintf("%d->%d/%s", p.PublishedPort, p.TargetPort, p.Protocol))
		}
		status := "-"
		if u := v.UpdateStatus; u != nil {
			status = string(u.State) + ": " + u.Message + because(reason.FromText(v.RollbackCause)).String()
		}
		rows = append(rows, fmt.Sprintf("%s\t%d\t%s\t%s\t%s", v.Spec.Name, v.SpecVersion, or(strings.Join(vips, ",")),
			or(strings.Join(ports, ",")), status))
	}
	return table(rows...)
}

func (s *scenario) networks() string {
	rows := []string{"NETWORK\tSUBNET\tGATEWAY"}
	for _, n := range s.store.View().Networks() {
		row := n.Spec.Name
		if n.IPAM != nil {
			for _, c := range n.IPAM.Configs {
				row += "\t" + c.Subnet + "\t" + c.Gateway
			}
		}
		rows = append(rows, row)
	}
	return table(rows...)
}

func (s *scenario) nodes() string {
	rows := []string{"NODE\tSTATE\tMESH"}
	for _, n := range s.store.View().Nodes() {
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s", n.ID, n.Status.State, n.Mesh.Addr))
	}
	return table(rows...)
}

// spread prints how many tasks of a service should run on each node.
func (s *scenario) spread(service string) string {
	count := map[string]int{}
	for _, t := range s.store.View().Tasks() {
		if t.ServiceName == service && live(t) {
			count[t.NodeID]++
		}
	}
	rows := []string{}
	for _, n := range sorted(count) {
		rows = append(rows, fmt.Sprintf("%s\t%d", or(n), count[n]))
	}
	return table(rows...)
}
