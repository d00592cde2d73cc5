package stats

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"unicode"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
)

// ReportPath is where a node serves its Report to managers.
const ReportPath = "/stats"

// Limits of a Report.
const (
	maxReportTasks     = 2048
	maxReportPairs     = 4096
	maxReportSites     = 2048
	maxReportPaths     = 100
	maxEngineError     = 256
	maxReportDisks     = 2
	maxReportShortages = 8
	maxMachinePorts    = 64
	maxReportBytes     = 2 << 20
	// maxReportValues bounds the memory of a decoded report: a value of two bytes could become a whole struct.
	maxReportValues = 1 << 16
)

// Report is what a node has measured. Times are nanoseconds, and sizes bytes. It passes between versions of the
// program.
type Report struct {
	// Clock is the time of the measurement since the Sampler was made.
	Clock uint64 `json:"Clock"`
	// Time is the machine's clock, in seconds since 1970.
	Time int64 `json:"Time,omitempty"`
	// CPU is the time that the machine's cores have worked.
	CPU         uint64 `json:"CPU"`
	Cores       uint16 `json:"Cores"`
	Memory      uint64 `json:"Memory"`
	MemoryTotal uint64 `json:"MemoryTotal"`
	DiskFree    uint64 `json:"DiskFree"`
	EngineError string `json:"EngineError,omitempty"`
	// LogsNotKept is as in api.NodeStats.
	LogsNotKept string `json:"LogsNotKept,omitempty"`
	// NoBoot is as in api.NodeStats.
	NoBoot bool `json:"NoBoot,omitempty"`
	// ShutdownRisk and StopSeconds are as in api.NodeStats.
	StopSeconds   float64           `json:"StopSeconds,omitempty"`
	ShutdownRisk  string            `json:"ShutdownRisk,omitempty"`
	Disks         []api.Disk        `json:"Disks,omitempty"`
	TrafficBudget api.TrafficBudget `json:"TrafficBudget,omitzero"`
	// Shortages has the most frequent first.
	Shortages []api.Shortage `json:"Shortages,omitempty"`
	Pace      api.Pace       `json:"Pace,omitzero"`
	// Relayed are the IDs of nodes that it reaches through a relay, Unreached of those that it does not reach.
	Relayed   []string         `json:"Relayed,omitempty"`
	Unreached []string         `json:"Unreached,omitempty"`
	Tasks     []TaskReport     `json:"Tasks,omitempty"`
	Pairs     []PairReport     `json:"Pairs,omitempty"`
	Sites     []api.SiteCounts `json:"Sites,omitempty"`
	// RefusedBalancer is as in api.NodeStats.
	RefusedBalancer string `json:"RefusedBalancer,omitempty"`
	// MachinePorts is as in api.NodeStats.
	MachinePorts []api.MachinePort `json:"MachinePorts,omitempty"`
}

// Counts are the totals of the data plane, with the meanings of netstack.Counts.
type Counts struct {
	Sent            uint64 `json:"Sent,omitempty"`
	Received        uint64 `json:"Received,omitempty"`
	Connections     uint64 `json:"Connections,omitempty"`
	Refusals        uint64 `json:"Refusals,omitempty"`
	Retransmissions uint64 `json:"Retransmissions,omitempty"`
	Handshakes      uint64 `json:"Handshakes,omitempty"`
	RTT             uint64 `json:"RTT,omitempty"`
}

// Resources are what a container uses: Memory now, the others since its start. All are 0 if it cannot be measured.
type Resources struct {
	CPU     uint64 `json:"CPU,omitempty"`
	Memory  uint64 `json:"Memory,omitempty"`
	Read    uint64 `json:"Read,omitempty"`
	Written uint64 `json:"Written,omitempty"`
}

// TaskReport is about a task that has a container.
type TaskReport struct {
	ID string `json:"ID"`
	Resources
	Counts
}

// PairReport is a node's share of the traffic between two services. From is empty for clients of published ports.
type PairReport struct {
	From string `json:"From,omitempty"`
	To   string `json:"To"`
	Counts
}

var errReportSize = errors.New("the report is too large")

// Fetch requests the report of another node.
func Fetch(ctx context.Context, dial meshport.Dial, nodeID string) (*Report, error) {
	body, err := meshport.Client{Dial: dial}.Ask(ctx, nodeID, http.MethodGet, ReportPath, nil)
	if err != nil {
		return nil, fmt.Errorf("request the report: %w", err)
	}
	defer body.Close()
	return readReport(body)
}

func readReport(from io.Reader) (*Report, error) {
	text, err := io.ReadAll(io.LimitReader(from, maxReportBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read the report: %w", err)
	}
	if len(text) > maxReportBytes || bytes.Count(text, []byte{','}) > maxReportValues {
		return nil, errReportSize
	}
	var r Report
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, fmt.Errorf("read the report: %w", err)
	}
	r.clip()
	return &r, nil
}

// clip leaves out what is beyond the limits.
func (r *Report) clip() {
	r.Tasks = first(r.Tasks, maxReportTasks)
	r.Pairs = first(r.Pairs, maxReportPairs)
	r.Sites = first(r.Sites, maxReportSites)
	r.Unreached = first(r.Unreached, maxReportPaths)
	r.Relayed = first(r.Relayed, maxReportPaths-len(r.Unreached))
	r.Shortages = first(r.Shortages, maxReportShortages)
	for i, s := range r.Shortages {
		r.Shortages[i].Service, r.Shortages[i].Cause = line(s.Service), line(s.Cause)
		r.Shortages[i].Destination = line(s.Destination)
	}
	r.MachinePorts = slices.DeleteFunc(first(r.MachinePorts, maxMachinePorts), func(p api.MachinePort) bool {
		return !p.IsValid() || p.Service != line(p.Service)
	})
	r.EngineError = line(r.EngineError)
	r.Disks = first(r.Disks, maxReportDisks)
	for i := range r.Disks {
		r.Disks[i].Path = line(r.Disks[i].Path)
	}
}

// line shortens a text, and replaces its control characters.
func line(text string) string {
	return string(bytes.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return ' '
		}
		return c
	}, first([]byte(text), maxEngineError)))
}

func first[T any](list []T, n int) []T { return list[:min(n, len(list))] }
