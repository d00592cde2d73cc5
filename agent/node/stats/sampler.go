package stats

import (
	"encoding/json"
	"io/fs"
	"net/http"
	"sync"
	"time"
)

const (
	// A report is reused for restFactor times as long as it took to measure, within these limits. So the managers share
	// one report, and a node with many processes spends a bounded part of a core.
	restFactor       = 50
	minRest, maxRest = 2 * time.Second, 20 * time.Second
	// Without control groups, most of a report's time goes into reading memory: over 30 s on a starved node, whose
	// report is then needed most. So after memoryTime, the remaining containers keep their last reading.
	memoryTime = time.Second
	// memoryAge is how long a container keeps its reading while its processes neither compute nor grow. They do not
	// include those of `docker exec`.
	memoryAge = 30 * time.Second
)

// Container is the container of a task.
type Container struct {
	// ID is the engine's. PID is its first process, as the engine sees it.
	ID  string
	PID int
}

// SamplerConfig says where a Sampler measures. All fields must be set.
type SamplerConfig struct {
	// Root is the machine's "/", of which /proc and /sys/fs/cgroup are read.
	Root fs.FS
	// Containers returns the containers that run, by the IDs of their tasks.
	Containers func() map[string]Container
	// Builtin says that they are the built-in engine's, which are measured by their processes.
	Builtin bool
	// Memory returns the memory of a container without a control group, given its first process.
	Memory func(pid int) uint64
	// Traffic returns the data plane's counts: of tasks by their IDs, and of pairs.
	Traffic func() (map[string]Counts, []PairReport)
	// Describe sets DiskFree, Disks, NoBoot, ShutdownRisk, EngineError, LogsNotKept, TrafficBudget, Shortages, Relayed,
	// Unreached, Sites, Pace, MachinePorts and RefusedBalancer.
	Describe func(*Report)
}

// A Sampler measures a node. It is safe for concurrent use.
type Sampler struct {
	cfg   SamplerConfig
	began time.Time

	mu    sync.Mutex // held while it measures: other callers wait for the result
	last  *Report
	until time.Time // when last is too old
	// readings has the last reading of memory for the containers without a control group, by their tasks.
	readings map[string]reading
}

// reading is the memory of a container, and what its processes had used by then.
type reading struct {
	memory     uint64
	at         time.Time
	cpu, pages uint64
}

// NewSampler returns a Sampler, which measures nothing until a report is requested.
func NewSampler(cfg SamplerConfig) *Sampler { return &Sampler{cfg: cfg, began: time.Now()} }

// ServeHTTP answers a manager's request for the report.
func (s *Sampler) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.Report())
}

// Report returns a recent measurement, which the caller must not change.
func (s *Sampler) Report() *Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); s.last == nil || now.After(s.until) {
		s.last = s.measure(now, s.last)
		s.until = time.Now().Add(min(max(restFactor*time.Since(now), minRest), maxRest))
	}
	return s.last
}

func (s *Sampler) measure(now time.Time, last *Report) *Report {
	r := &Report{Clock: uint64(now.Sub(s.began)), Time: now.Unix()}
	readMachine(s.cfg.Root, s.cfg.Builtin, r)
	s.cfg.Describe(r)
	counts, pairs := s.cfg.Traffic()
	for _, p := range pairs {
		if p.Counts != (Counts{}) {
			r.Pairs = append(r.Pairs, p)
		}
	}
	before := map[string]Resources{}
	if last != nil {
		for _, t := range last.Tasks {
			before[t.ID] = t.Resources
		}
	}
	readings := map[string]reading{}
	for id, c := range s.cfg.Containers() { // in random order, so each gets its turn
		old := before[id]
		use := s.cfg.resources(c, func(cpu, pages uint64) uint64 {
			m := s.readings[id]
			isCurrent := pages > 0 && pages == m.pages && cpu == m.cpu && now.Sub(m.at) < memoryAge
			isLate := time.Since(now) >= memoryTime
			if m.memory == 0 || !(isCurrent || isLate) {
				m = reading{memory: s.cfg.Memory(c.PID), at: now, cpu: cpu, pages: pages}
			}
			readings[id] = m
			return m.memory
		})
		// A sum over processes misses one that ends while it is read, and must not fall because of that.
		use.CPU = max(use.CPU, old.CPU)
		use.Read = max(use.Read, old.Read)
		use.Written = max(use.Written, old.Written)
		r.Tasks = append(r.Tasks, TaskReport{ID: id, Resources: use, Counts: counts[id]})
	}
	s.readings = readings
	r.clip()
	return r
}

// resources measures a container. The engine's process IDs may be those of another machine or namespace, so a PID is
// trusted only if the container's ID is in the name of its control group, or in its parent's arguments.
func (cfg *SamplerConfig) resources(c Container, memory func(cpu, pages uint64) uint64) Resources {
	if c.PID <= 0 || c.ID == "" {
		return Resources{}
	}
	if !cfg.Builtin {
		if use, ok := readCgroup(cfg.Root, c); ok {
			return use
		}
		if !parentNames(cfg.Root, c) {
			return Resources{}
		}
	}
	use, pages := readProcesses(cfg.Root, c.PID)
	use.Memory = memory(use.CPU, pages)
	return use
}
