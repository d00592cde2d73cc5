package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"sort"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/templates"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-units"
	"github.com/fvbommel/sortorder"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/node"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// statusLoad is what a node or service uses: processors, and bytes of memory.
type statusLoad struct {
	CPU    float64
	Memory uint64
}

// statusNode is a node in the output of status. Load is the whole machine's, nil if it is not known.
type statusNode struct {
	ID, Hostname, Status, Availability, ManagerStatus, Version string
	Tasks                                                      int
	Load                                                       *statusLoad
	Capacity                                                   statusLoad
	Disks                                                      []api.Disk
}

// statusService is a service in the output of status. Load is nil if it is not known.
type statusService struct {
	ID, Name, Mode, Replicas, Image, Ports string
	Running, Desired                       uint64
	Load                                   *statusLoad

	// images is what users see instead of Image while tasks run other images.
	images string
}

func statusNodes(nodes []swarm.Node, tasks []swarm.Task, stats api.Stats) []statusNode {
	running, measured := map[string]int{}, map[string]api.NodeStats{}
	for _, t := range tasks {
		if t.Status.State == swarm.TaskStateRunning && t.DesiredState != swarm.TaskStateShutdown {
			running[t.NodeID]++
		}
	}
	for _, n := range stats.Nodes {
		measured[n.ID] = n
	}
	out, newest := []statusNode{}, node.NewestLevel(nodes)
	for _, n := range nodes {
		r, has := node.NewRow(n, newest), n.Description.Resources
		s := statusNode{ID: n.ID, Hostname: r.Hostname(), Status: r.Status(), Availability: r.Availability(),
			ManagerStatus: r.ManagerStatus(), Version: r.Version(), Tasks: running[n.ID],
			Capacity: statusLoad{float64(has.NanoCPUs) / 1e9, uint64(has.MemoryBytes)}}
		if m := measured[n.ID]; m.Reporting {
			s.Load, s.Capacity = &statusLoad{m.CPU, m.Memory}, statusLoad{float64(m.Cores), m.MemoryTotal}
			s.Disks = m.Disks
		}
		out = append(out, s)
	}
	sortNaturally(out, func(n statusNode) string { return n.Hostname })
	return out
}

func statusServices(services []swarm.Service, tasks []swarm.Task, stats api.Stats) []statusService {
	measured := map[string]*statusLoad{}
	for _, s := range stats.Services {
		if s.Memory > 0 {
			measured[s.ID] = &statusLoad{s.CPU, s.Memory}
		}
	}
	out := []statusService{}
	for _, s := range services {
		r, count := service.NewRow(s), pointer.Value(s.ServiceStatus)
		out = append(out, statusService{ID: s.ID, Name: r.Name(), Mode: r.Mode(), Replicas: r.Replicas(),
			Image: r.Image(), Ports: r.Ports(), Running: count.RunningTasks, Desired: count.DesiredTasks,
			Load: measured[s.ID], images: health.RunningImages(&s, tasks)})
	}
	sortNaturally(out, func(s statusService) string { return s.Name })
	return out
}

func sortNaturally[T any](list []T, name func(T) string) {
	sort.SliceStable(list, func(i, j int) bool { return sortorder.NaturalLess(name(list[i]), name(list[j])) })
}

// renderStatus writes a status in one of the formats.
type renderStatus func(w io.Writer, s *swarmStatus) error

func statusRenderer(format string) (renderStatus, error) {
	switch format {
	case "":
		return printStatus, nil
	case "json":
		return func(w io.Writer, s *swarmStatus) error { return json.NewEncoder(w).Encode(s) }, nil
	}
	t, err := templates.Parse(format + "\n")
	if err != nil {
		return nil, &command.StatusError{Code: 64, Err: fmt.Errorf("template parsing error: %w", err)}
	}
	return func(w io.Writer, s *swarmStatus) error { return t.Execute(w, s) }, nil
}

func printStatus(w io.Writer, s *swarmStatus) error {
	if s.Node.State != swarm.LocalNodeStateActive {
		fmt.Fprintf(w, "This node is not in a working swarm (%s): see `meshswarm doctor`.\n", s.Node.Error)
		return nil
	}
	fmt.Fprintf(w, "This node is %s, a %s at %s.\n%s", s.Node.Hostname, s.Node.Role, s.Node.Addr, s.note)
	fmt.Fprint(w, api.WaitingText(s.Node.Waiting))
	if len(s.Nodes)+len(s.Problems) > 0 {
		printProblems(w, s.Problems)
	}
	for _, stack := range slices.Sorted(maps.Keys(s.OlderDefaults)) {
		fmt.Fprintln(w, health.OneLine(fmt.Sprintf("Stack %s has older defaults, and lacks %s: see `meshswarm deploy "+
			"--adopt-defaults --dry-run %[1]s`.", stack, strings.Join(s.OlderDefaults[stack], ", "))))
	}
	if len(s.Nodes) == 0 {
		return nil
	}
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "\nHOSTNAME\tSTATUS\tAVAILABILITY\tMANAGER STATUS\tTASKS\tCPUS\tMEMORY\tVERSION\tDISK")
	for _, n := range s.Nodes {
		cpu, memory := "-", "-"
		if n.Load != nil {
			cpu = fmt.Sprintf("%.1f/%.0f", n.Load.CPU, n.Capacity.CPU)
			memory = shortSize(n.Load.Memory) + "/" + shortSize(n.Capacity.Memory)
		}
		if n.ID == s.Node.ID {
			n.Hostname += " *"
		}
		printCells(table, n.Hostname, n.Status, n.Availability, n.ManagerStatus, fmt.Sprint(n.Tasks), cpu, memory,
			n.Version, fullest(n.Disks))
	}
	if len(s.Services) == 0 {
		fmt.Fprintln(table, "\nNo services yet: see `meshswarm service create` and `meshswarm deploy`.")
		return table.Flush()
	}
	fmt.Fprintln(table, "\nID\tNAME\tMODE\tREPLICAS\tCPUS\tMEMORY\tIMAGE\tPORTS")
	for _, v := range s.Services {
		cpu, memory := "-", "-"
		if v.Load != nil {
			cpu, memory = fmt.Sprintf("%.2f", v.Load.CPU), shortSize(v.Load.Memory)
		}
		printCells(table, formatter.TruncateID(v.ID), v.Name, v.Mode, v.Replicas, cpu, memory,
			imagename.Plain(cmp.Or(v.images, v.Image)), v.Ports)
	}
	printSleepers(table, s.Sleepers)
	printBackups(table, s.Backups)
	if v := s.Verification; !v.Last.IsZero() && v.Err == "" { // a failure is among the problems
		fmt.Fprintf(table, "\nThe last rehearsal of a recovery passed on %s. It took %s, and no volume was older "+
			"than %s.\n", v.Last.Local().Format("2006-01-02 15:04"), v.Took.Round(time.Second), v.Age)
	}
	return table.Flush()
}

// fullest formats the used space and the size of the disk that has the least free space.
func fullest(disks []api.Disk) string {
	if len(disks) == 0 {
		return "-"
	}
	d := slices.MinFunc(disks, func(a, b api.Disk) int { return cmp.Compare(a.Free, b.Free) })
	return shortSize(d.Size-min(d.Free, d.Size)) + "/" + shortSize(d.Size)
}

// printCells leaves out control characters, because nodes choose some of the texts.
func printCells(table io.Writer, cells ...string) {
	for i, c := range cells {
		cells[i] = health.OneLine(c)
	}
	fmt.Fprintln(table, strings.Join(cells, "\t"))
}

func shortSize(bytes uint64) string {
	if bytes < units.MiB {
		return fmt.Sprintf("%.0fKiB", float64(bytes)/units.KiB)
	}
	if bytes < units.GiB {
		return fmt.Sprintf("%.0fMiB", float64(bytes)/units.MiB)
	}
	return fmt.Sprintf("%.1fGiB", float64(bytes)/units.GiB)
}

func printProblems(w io.Writer, problems []health.Problem) {
	if len(problems) == 0 {
		fmt.Fprintln(w, "No problems found.")
		return
	}
	fmt.Fprintln(w)
	for _, p := range problems {
		subject := p.Kind + " " + p.Name
		if p.Kind == health.KindSwarm {
			subject = "the swarm"
		}
		fmt.Fprintf(w, "%-8s %s %s\n%-8s → %s\n", p.Severity+":", subject, p.Text, "", p.Command)
	}
}
