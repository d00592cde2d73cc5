package stats

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// metric is one family of series, each about a T. A name that ends in _total is a counter's.
type metric[T any] struct {
	name, help string
	value      func(T) float64
}

// series is something that metrics are about, with its labels as text.
type series[T any] struct {
	labels string
	of     T
}

var swarmMetrics = []metric[*snapshot]{
	{"has_leader", "1 while this manager knows a leader.", func(s *snapshot) float64 { return one(s.leader) }},
}

// storedNode is a node as the store has it.
type storedNode struct {
	*state.Node
	reporting bool
}

var nodeMetrics = []metric[storedNode]{
	{"up", "1 while the node has a session with the leader.", func(n storedNode) float64 { return one(n.Answers()) }},
	{"manager", "1 for a manager.", func(n storedNode) float64 { return one(n.Role == swarm.NodeRoleManager) }},
	{"reporting", "1 while the node sends its figures.", func(n storedNode) float64 { return one(n.reporting) }},
	{"certificate_expiry_timestamp_seconds", "When the node's certificate ends.",
		func(n storedNode) float64 { return float64(max(n.CertExpiry.Unix(), 0)) }},
	{"unreached_peers", "Nodes that are up, and to which this one has no path.",
		func(n storedNode) float64 { return float64(len(n.Unreached)) }},
}

var reportMetrics = []metric[*Report]{
	{"engine_up", "1 while the container engine answers.", func(r *Report) float64 { return one(r.EngineError == "") }},
	{"cpu_seconds_total", "Processor time of the whole machine.", func(r *Report) float64 { return seconds(r.CPU) }},
	{"cpu_cores", "Cores of the machine.", func(r *Report) float64 { return float64(r.Cores) }},
	{"memory_used_bytes", "Memory in use on the machine.", func(r *Report) float64 { return float64(r.Memory) }},
	{"memory_size_bytes", "Memory of the machine.", func(r *Report) float64 { return float64(r.MemoryTotal) }},
	{"traffic_budget_bytes", "Memory that the node allows for traffic.",
		func(r *Report) float64 { return float64(r.TrafficBudget.Size) }},
	{"traffic_budget_used_bytes", "Memory of that budget in use.",
		func(r *Report) float64 { return float64(r.TrafficBudget.Used) }},
	{"traffic_budget_refusals_total", "Times that the budget has refused memory.",
		func(r *Report) float64 { return float64(r.TrafficBudget.Refusals) }},
	{"disk_free_bytes", "Room for the node's data.", func(r *Report) float64 { return float64(r.DiskFree) }},
	{"relayed_peers", "Nodes that this one reaches through a relay, up to 100.",
		func(r *Report) float64 { return float64(len(r.Relayed)) }},
}

// service is a service with its counts of tasks.
type service struct {
	*state.Service
	desired, running, restarts uint64
}

var serviceMetrics = []metric[service]{
	{"replicas_desired", "Tasks that should run.", func(s service) float64 { return float64(s.desired) }},
	{"replicas_running", "Tasks that run.", func(s service) float64 { return float64(s.running) }},
	{"restarts_total", "Tasks that have failed, or ended although they should run.",
		func(s service) float64 { return float64(s.restarts) }},
	{"update_paused", "1 while an update or a rollback is paused.", func(s service) float64 {
		u := s.UpdateStatus
		return one(u != nil && (u.State == swarm.UpdateStatePaused || u.State == swarm.UpdateStateRollbackPaused))
	}},
}

// limitedTask is a task with its limit of memory.
type limitedTask struct {
	*task
	limit int64
}

var taskMetrics = []metric[limitedTask]{
	{"cpu_seconds_total", "Processor time.", func(t limitedTask) float64 { return seconds(t.CPU) }},
	{"memory_bytes", "Memory in use.", func(t limitedTask) float64 { return float64(t.Memory) }},
	{"memory_limit_bytes", "The limit of memory, 0 for none.", func(t limitedTask) float64 { return float64(t.limit) }},
	{"disk_read_bytes_total", "Bytes read from disks.", func(t limitedTask) float64 { return float64(t.Read) }},
	{"disk_written_bytes_total", "Bytes written to disks.", func(t limitedTask) float64 { return float64(t.Written) }},
}

// countMetrics are those of tasks and of pairs.
var countMetrics = []metric[Counts]{
	{"sent_bytes_total", "Bytes that the task, or the clients of a pair, have sent.",
		func(c Counts) float64 { return float64(c.Sent) }},
	{"received_bytes_total", "Bytes that the task, or the clients of a pair, have received.",
		func(c Counts) float64 { return float64(c.Received) }},
	{"connections_total", "TCP connections to the task, or of a pair, with the refused ones.",
		func(c Counts) float64 { return float64(c.Connections) }},
	{"refusals_total", "TCP connections that were refused.", func(c Counts) float64 { return float64(c.Refusals) }},
	{"retransmissions_total", "TCP packets that were sent again.",
		func(c Counts) float64 { return float64(c.Retransmissions) }},
	{"handshakes_total", "TCP handshakes of the task as a client, or of a pair, that were timed.",
		func(c Counts) float64 { return float64(c.Handshakes) }},
	{"handshake_seconds_total", "The round trips of these handshakes together.",
		func(c Counts) float64 { return seconds(c.RTT) }},
}

func one(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func seconds(nanoseconds uint64) float64 { return float64(nanoseconds) / 1e9 }

// renderMetrics writes the text format itself, straight into gzip: Prometheus' library would first hold several objects
// for each of the 120,000 series of 10,000 tasks.
func (s *snapshot) renderMetrics() []byte {
	var out bytes.Buffer
	packed, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // the level is valid
	w := bufio.NewWriter(packed)
	write(w, "swarm", swarmMetrics, []series[*snapshot]{{of: s}})
	s.writeNodes(w)
	s.writeServices(w)
	s.writeTasks(w)
	s.writeVolumes(w)
	s.writeCertificates(w)
	s.writeSites(w)
	var pairs []series[Counts]
	for _, key := range s.sortedPairs() {
		from, fromStack := s.names(key.from)
		to, toStack := s.names(key.to)
		text := labels("client", from, "client_stack", fromStack, "service", to, "stack", toStack)
		pairs = append(pairs, series[Counts]{text, s.pairs[key].total})
	}
	write(w, "traffic", countMetrics, pairs)
	_ = w.Flush() // a bytes.Buffer has no errors
	_ = packed.Close()
	return out.Bytes()
}

// names returns the name and the stack of a service; both are empty if there is no such service.
func (s *snapshot) names(id string) (name, stack string) {
	if stored := s.view.Service(id); stored != nil {
		return stored.Spec.Name, stored.Spec.Labels[state.LabelStack]
	}
	return "", ""
}

func (s *snapshot) writeNodes(w io.Writer) {
	var stored []series[storedNode]
	var reports []series[*Report]
	for _, n := range s.view.Nodes() {
		text, r := labels("node", n.Name(), "node_id", n.ID), s.reports[n.ID] // host names need not be unique
		stored = append(stored, series[storedNode]{text, storedNode{n, r != nil}})
		if r != nil {
			reports = append(reports, series[*Report]{text, &r.report})
		}
	}
	write(w, "node", nodeMetrics, stored)
	write(w, "node", reportMetrics, reports)
}

func (s *snapshot) writeServices(w io.Writer) {
	var all []series[service]
	for _, stored := range s.view.Services() {
		if !stored.PendingDelete {
			name, stack := s.names(stored.ID)
			of := service{Service: stored, restarts: s.restarts[stored.ID]}
			of.desired, of.running = control.Replicas(s.view, stored)
			all = append(all, series[service]{labels("service", name, "stack", stack), of})
		}
	}
	write(w, "service", serviceMetrics, all)
}

func (s *snapshot) writeTasks(w io.Writer) {
	var resources []series[limitedTask]
	var counts []series[Counts]
	for _, t := range s.tasks(func(t *task) bool { return s.services[t.ServiceID].ID != "" }) {
		n := s.view.Node(t.NodeID)
		if n == nil {
			continue
		}
		name, stack := s.names(t.ServiceID)
		text := labels("service", name, "stack", stack, "task", t.Name(), "node", n.Name())
		of := limitedTask{task: t}
		if r := s.view.Revision(t.ServiceID, t.SpecVersion); r != nil && r.Spec.Resources != nil &&
			r.Spec.Resources.Limits != nil {
			of.limit = r.Spec.Resources.Limits.MemoryBytes
		}
		resources = append(resources, series[limitedTask]{text, of})
		counts = append(counts, series[Counts]{text, t.Counts})
	}
	write(w, "task", taskMetrics, resources)
	write(w, "task", countMetrics, counts)
}

func write[T any](w io.Writer, subject string, metrics []metric[T], all []series[T]) {
	var line []byte
	for _, m := range metrics {
		name, kind := "meshswarm_"+subject+"_"+m.name, "gauge"
		if strings.HasSuffix(name, "_total") {
			kind = "counter"
		}
		fmt.Fprintf(w, "# HELP %s %s\n# TYPE %s %s\n", name, m.help, name, kind)
		for _, s := range all {
			line = append(append(append(line[:0], name...), s.labels...), ' ')
			line = append(strconv.AppendFloat(line, m.value(s.of), 'f', -1, 64), '\n')
			_, _ = w.Write(line)
		}
	}
}

// maxLabel bounds the value of a label in bytes: the name of a stack is whatever a user has written.
const maxLabel = 256

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// labels returns names and values in the text format. It leaves out empty values, as Prometheus does.
func labels(namesAndValues ...string) string {
	var pairs []string
	for i := 0; i < len(namesAndValues); i += 2 {
		if v := namesAndValues[i+1]; v != "" {
			v = strings.ToValidUTF8(v[:min(len(v), maxLabel)], "")
			pairs = append(pairs, namesAndValues[i]+`="`+escaper.Replace(v)+`"`)
		}
	}
	if len(pairs) == 0 {
		return ""
	}
	return "{" + strings.Join(pairs, ",") + "}"
}
