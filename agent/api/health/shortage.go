package health

import (
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/api"
)

// limit is a threshold for what is left of a resource. It applies below both the share and the amount, so that neither
// a large disk nor a small machine is always in trouble.
type limit struct {
	severity string
	share    float64
	amount   uint64
}

// The limits of each resource, the worst first.
var (
	spaceLimits = []limit{
		{Error, 0.02, 100 * units.MiB}, {Warning, 0.1, 5 * units.GiB}, {Warning, 0.25, 500 * units.MiB},
	}
	inodeLimits  = []limit{{Error, 0.01, 1000}, {Warning, 0.1, 100_000}}
	memoryLimits = []limit{{Error, 0.02, 64 * units.MiB}, {Warning, 0.1, 512 * units.MiB}}
)

// shortage returns the severity of what is left of a resource, or "" if that is enough or the total is unknown.
func shortage(limits []limit, free, total uint64) string {
	for _, l := range limits {
		if free < l.amount && float64(free) < l.share*float64(total) {
			return l.severity
		}
	}
	return ""
}

func size(bytes uint64) string { return units.BytesSize(float64(bytes)) }

// shortageProblems finds the nodes that are running out of disk space, inodes or memory, or cannot write.
func shortageProblems(nodes []swarm.Node, stats api.Stats) (found []Problem) {
	for _, n := range stats.Nodes {
		add := func(severity string, code Code, topic, command, text string) {
			if severity == "" {
				return
			}
			p := nodeWarning(nodes, n.ID, code, topic)
			p.Severity, p.Text = severity, text
			p.Command = "meshswarm " + command + nodeWord(nodes, p)
			found = append(found, p)
		}
		node := nodeWord(nodes, nodeWarning(nodes, n.ID, CodeDiskSpace, ""))
		remedy := "`meshswarm system prune " + node + "` deletes its build cache and the images that nothing needs; " +
			"if that is not enough, remove volumes or enlarge the disk"
		for i, d := range n.Disks {
			topic := fmt.Sprint("disk ", i)
			add(shortage(spaceLimits, d.Free, d.Size), CodeDiskSpace, topic+" space", "system df ", fmt.Sprintf(
				"has %s of %s left on the disk with %s, and tasks cannot write or start when it is full: %s",
				size(d.Free), size(d.Size), d.Path, remedy))
			inodes := shortage(inodeLimits, d.FreeInodes, d.Inodes)
			add(inodes, CodeDiskSpace, topic+" inodes", "system df ", fmt.Sprintf(
				"has %d of %d inodes left on the disk with %s, and no files can be created when they run out: %s",
				d.FreeInodes, d.Inodes, d.Path, remedy))
			// The engine's directory may be read-only for the node alone. diskProblems knows better.
			if d.ReadOnly && i == 0 && stats.FailingDisks[n.ID] == "" {
				add(Error, CodeDiskFails, "disk", "node logs ", fmt.Sprintf(
					"cannot write to %s, because its disk is read-only: see `dmesg` there for the cause, then repair "+
						"the file system and mount it again", d.Path))
			}
		}
		free := n.MemoryTotal - min(n.Memory, n.MemoryTotal)
		add(shortage(memoryLimits, free, n.MemoryTotal), CodeMemory, "memory", "node ps ", fmt.Sprintf(
			"has %s of %s of memory left, and the kernel kills processes when it runs out; its tasks use %s: set "+
				"memory limits for them, move some to other nodes, or add memory",
			size(free), size(n.MemoryTotal), size(n.Tasks.Memory)))
	}
	return found
}

// nodeWord returns how a command should name the node of a problem: by its host name if that is unique and safe in a
// shell, and otherwise by its ID.
func nodeWord(nodes []swarm.Node, p Problem) string {
	taken := func(n swarm.Node) bool { return n.ID != p.ID && n.Description.Hostname == p.Name }
	if !plainName.MatchString(p.Name) || slices.ContainsFunc(nodes, taken) {
		return p.ID
	}
	return p.Name
}
