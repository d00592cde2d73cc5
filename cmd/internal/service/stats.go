package service

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// maxStats limits how much of one measurement is read, in bytes.
const maxStats = 64 << 10

const statsTable = "table {{.Name}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.BlockIO}}\t{{.PIDs}}"

func statsCommand(p *command.Program) *cli.Command {
	var noStream bool
	var format string
	return &cli.Command{
		Name: "stats", Usage: "Show the resource usage of a service's tasks, on all nodes",
		ArgsUsage:   "SERVICE[.SLOT]|TASK",
		Description: "On a terminal it runs until you interrupt it.",
		Flags: []cli.Flag{
			flags.String(&format, "format", command.FormatUsage),
			flags.Bool(&noStream, "no-stream", "Print once and exit"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			live := !noStream && output.IsTerminal(p.Out)
			name := c.Args().First()
			for {
				tasks, found, err := findTasks(c.Context, p, node, name)
				if err != nil {
					return err
				}
				name = found
				rows, err := taskStats(c.Context, p, tasks)
				if err != nil {
					return err
				}
				if live {
					fmt.Fprint(output.Unfiltered(p.Out), "\033[H\033[2J")
				}
				list := command.ListFlags{Format: format}
				header := &statsRow{Header: formatter.SubHeaderContext{
					"Name": "TASK", "ID": "TASK ID", "CPUPerc": "CPU %", "MemUsage": "MEM USAGE / LIMIT",
					"MemPerc": "MEM %", "BlockIO": "BLOCK I/O", "PIDs": "PIDS",
				}}
				err = output.Table(list.Formatter(p, statsTable, ""), header, rows,
					func(r *statsRow) formatter.SubContext { return r })
				if err != nil || !live {
					return err
				}
				if ctxtime.Sleep(c.Context, time.Second) != nil {
					return nil
				}
			}
		}),
	}
}

func taskStats(ctx context.Context, p *command.Program, tasks []runningTask) ([]*statsRow, error) {
	all, err := queryTasks(ctx, p, tasks,
		func(ctx context.Context, engine *client.Client) (*container.StatsResponse, error) {
			answer, err := engine.ContainerStats(ctx, taskContainer, false)
			if err != nil {
				return nil, err
			}
			defer answer.Body.Close()
			var s container.StatsResponse
			if err := json.NewDecoder(io.LimitReader(answer.Body, maxStats)).Decode(&s); err != nil {
				return nil, fmt.Errorf("read the task's resource usage: %w", err)
			}
			return &s, nil
		})
	var rows []*statsRow
	for i, s := range all {
		if s != nil {
			rows = append(rows, &statsRow{task: tasks[i], s: s})
		}
	}
	return rows, err
}

// statsRow has the columns of service stats; its methods are the fields of --format.
type statsRow struct {
	formatter.HeaderContext
	task runningTask
	s    *container.StatsResponse
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *statsRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// Name is the task's name, such as web.2.
func (r *statsRow) Name() string { return r.task.name }

// ID is the task's ID.
func (r *statsRow) ID() string { return r.task.id }

// CPUPerc is the CPU usage since the previous measurement, in per cent of one CPU.
func (r *statsRow) CPUPerc() string {
	now, before := r.s.CPUStats, r.s.PreCPUStats
	used, total := float64(now.CPUUsage.TotalUsage)-float64(before.CPUUsage.TotalUsage),
		float64(now.SystemUsage)-float64(before.SystemUsage)
	cpus := float64(cmp.Or(now.OnlineCPUs, uint32(len(now.CPUUsage.PercpuUsage))))
	if used <= 0 || total <= 0 {
		return "0.00%"
	}
	return fmt.Sprintf("%.2f%%", used/total*cpus*100)
}

// memory is the memory usage without the page cache that the kernel can reclaim.
func (r *statsRow) memory() float64 {
	m := r.s.MemoryStats
	cache, ok := m.Stats["total_inactive_file"] // cgroup v1
	if !ok {
		cache = m.Stats["inactive_file"]
	}
	if cache > m.Usage {
		cache = 0
	}
	return float64(m.Usage - cache)
}

// MemUsage is the memory usage and its limit.
func (r *statsRow) MemUsage() string {
	return units.BytesSize(r.memory()) + " / " + units.BytesSize(float64(r.s.MemoryStats.Limit))
}

// MemPerc is the memory usage in per cent of the limit.
func (r *statsRow) MemPerc() string {
	if r.s.MemoryStats.Limit == 0 {
		return "0.00%"
	}
	return fmt.Sprintf("%.2f%%", r.memory()/float64(r.s.MemoryStats.Limit)*100)
}

// BlockIO is the amount of data read from disks and written to them.
func (r *statsRow) BlockIO() string {
	var read, written uint64
	for _, e := range r.s.BlkioStats.IoServiceBytesRecursive {
		switch strings.ToLower(e.Op) {
		case "read":
			read += e.Value
		case "write":
			written += e.Value
		}
	}
	return units.HumanSizeWithPrecision(float64(read), 3) + " / " + units.HumanSizeWithPrecision(float64(written), 3)
}

// PIDs is the number of processes and threads.
func (r *statsRow) PIDs() string { return strconv.FormatUint(r.s.PidsStats.Current, 10) }
