package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/agent/node/parent"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// Defaults of Config.
const (
	DefaultControlPort  = 2377
	DefaultDataPathPort = 4789
	// DefaultElectionTimeout suits a local network. Unlike other values, it grows on slow machines (raft/DESIGN.md).
	DefaultElectionTimeout = time.Second
	minElectionTimeout     = 200 * time.Millisecond
	maxElectionTimeout     = time.Minute
	// DefaultEngineTimeout is longer than an engine's restart or upgrade usually takes.
	DefaultEngineTimeout = 30 * time.Second
	minEngineTimeout     = time.Second
	minKeepLogsSize      = 1 << 20
	minKeepLogsFor       = time.Hour
	// DefaultMTU is the largest packet inside the mesh on an underlay with an MTU of 1500: WireGuard over IPv6 adds 80
	// bytes.
	DefaultMTU = 1420
)

// Values of Flags.NoOffloads. They name sending and receiving many datagrams of the mesh in one system call, and the
// large packets of tasks.
const (
	OffloadSend    = "send"
	OffloadReceive = "receive"
	OffloadTasks   = "tasks"
	OffloadNone    = "none" // for a node whose last start named some
)

// Flags are the node's flags that a restart remembers: node.json keeps them, and a later start without them takes them
// from there (Stored). Add a flag here, or to Config if it is for one start only; NewSettings has the defaults
// and checks. The command `up` declares the flags.
type Flags struct {
	// ListenAddr is ip:port of the control port (managers); the mesh listens on the same ip. Default 0.0.0.0:2377.
	ListenAddr string `json:"ListenAddr,omitempty"`
	// AdvertiseAddr is the ip[:port] by which others reach this node. Default: ListenAddr's ip, or the address of the
	// default route.
	AdvertiseAddr string `json:"AdvertiseAddr,omitempty"`
	// DataPathAddr is the ip that others send this node's mesh packets to; empty = that of AdvertiseAddr.
	DataPathAddr string `json:"DataPathAddr,omitempty"`
	// DataPathPort is the UDP port of the mesh. Default: that of the swarm's first manager.
	DataPathPort uint16 `json:"DataPathPort,omitempty"`
	// PublishAddr is the ip that published ports listen on; empty = all.
	PublishAddr string `json:"PublishAddr,omitempty"`
	// APIAddr (ip:port) serves Docker's API to clients with certificates of the authority in the directory APICerts,
	// besides the socket.
	APIAddr  string `json:"APIAddr,omitempty"`
	APICerts string `json:"APICerts,omitempty"`
	// MetricsAddr (ip:port) shows Config.Metrics to Prometheus; empty = nowhere.
	MetricsAddr string `json:"MetricsAddr,omitempty"`

	// Hostname is the node's name in `node ls`. Default: the machine's, which is not remembered because it may change.
	Hostname string `json:"Hostname,omitempty"`
	// Labels are engine labels of this node (engine.labels.* in constraints).
	Labels map[string]string `json:"Labels,omitempty"`
	// GenericResources are what this node has besides CPUs and memory, for the scheduler to assign to tasks. One kind
	// is either a number (once) or a list of names.
	GenericResources []swarm.GenericResource `json:"GenericResources,omitempty"`

	// Runtime says where containers run: RuntimeAuto (the default), RuntimeDocker or RuntimeBuiltin.
	Runtime string `json:"Runtime,omitempty"`
	// OCIRuntime runs the containers of the built-in engine: "native", RuntimeBuiltin or "gvisor" for gVisor, or the
	// program crun or runc. If it is empty, an engine keeps its last runtime, and a new engine gets the native runtime
	// if that can run (runtime.go).
	OCIRuntime string `json:"OCIRuntime,omitempty"`
	// DockerHost is the engine (unix:///…, tcp://…); empty = the result of EngineAddr.
	DockerHost string `json:"DockerHost,omitempty"`
	// LastEngine is not a flag. It is the address of the engine that an earlier start without DockerHost found, or
	// RuntimeBuiltin for the built-in engine.
	LastEngine string `json:"LastEngine,omitempty"`
	// EngineTimeout is how long the engine may be away before the node's tasks run elsewhere.
	EngineTimeout time.Duration `json:"EngineTimeout,omitempty"`
	// ElectionTimeout is how long managers go without their leader before they elect another. The same on all managers.
	ElectionTimeout time.Duration `json:"ElectionTimeout,omitempty"`

	// KeepLogsSize is the budget for kept logs in bytes, negative for none, and KeepLogsFor their greatest age.
	KeepLogsSize int64         `json:"KeepLogsSize,omitempty"`
	KeepLogsFor  time.Duration `json:"KeepLogsFor,omitempty"`

	// TaskDevice is the kind of network device that tasks get: "tun", "veth", or "" for the one that works here.
	TaskDevice string `json:"TaskDevice,omitempty"`
	// NoOffloads are those that are switched off: OffloadSend and so on.
	NoOffloads []string `json:"NoOffloads,omitempty"`
}

// or returns f with its unset fields filled in from last, the flags of the last start.
func (f Flags) or(last Flags) Flags {
	now, before := reflect.ValueOf(&f).Elem(), reflect.ValueOf(last)
	for i := range now.NumField() {
		if field := now.Field(i); isUnset(field) {
			field.Set(before.Field(i))
		}
	}
	return f
}

// isUnset reports whether a field of Flags is zero, or an empty map or slice.
func isUnset(field reflect.Value) bool {
	if kind := field.Kind(); kind == reflect.Map || kind == reflect.Slice {
		return field.Len() == 0
	}
	return field.IsZero()
}

// Config is what a node needs before it starts. The zero value of every field but DataDir and Socket has a default.
type Config struct {
	// DataDir holds everything that must survive a restart; Socket is where the local API listens.
	DataDir, Socket string
	// Flags are the flags of this start; on a node that has run before, those of its last start complete them.
	Flags

	// NoSwarm starts a node that is not a member yet without a swarm: its socket accepts `swarm init` and `swarm join`.
	NoSwarm bool
	// ForceNewCluster makes a manager that has lost the others the only one, with the state that it has.
	ForceNewCluster bool
	// AcceptLoss lets ForceNewCluster drop the changes that cannot be read from a damaged state.
	AcceptLoss bool
	// Join is host:port of a manager; empty creates a swarm. Token is its join token. Both only matter the first time.
	Join, Token string
	// DefaultAddrPool are the CIDRs that overlay subnets are carved from; only matters when the swarm is created.
	DefaultAddrPool []string
	// SubnetSize is the prefix length of these subnets, 24 when zero; only matters when the swarm is created.
	SubnetSize int
	// Availability is the node's when it becomes a member; empty = active.
	Availability swarm.NodeAvailability
	// Spec is the complete spec of a new swarm; nil = manager.DefaultSpec.
	Spec *swarm.Spec

	// Program are the flags that the program itself needs: see LastProgramFlags.
	Program ProgramFlags
	// Parent is the process that has started this one, and can replace it. Without one there are no upgrades.
	Parent *parent.Client
	// LogFile is where Logger writes to, for `node logs`. Older lines are in the same path with ".1".
	LogFile string
	// Version is this build's.
	Version  string
	Logger   *slog.Logger
	Registry prometheus.Registerer
	// Metrics is what MetricsAddr shows.
	Metrics prometheus.Gatherer
	// Ready is called once, when the node serves its API and has its first assignments, or when it has started without
	// a swarm.
	Ready func(Info)
	// ShuttingDown reports whether the machine is shutting down. The node asks when Run's context ends. Nil: it is not.
	ShuttingDown func(context.Context) (bool, error)
	// ShutdownRisk returns why the node could not stop in order at a shutdown, "unordered" or "hasty", or "" if it
	// could. The node reports that to the managers. It must not block, and may be nil.
	ShutdownRisk func() (risk string, stopTime time.Duration)
}

// Info is what the user is told when the node is up.
type Info struct {
	// State is active, or the reason why the node does not work as a member: inactive (it has no swarm), locked, error.
	State                 swarm.LocalNodeState
	NodeID, SwarmID       string
	Manager               bool
	Socket, AdvertiseAddr string
	// Created: this start made the swarm. Resumed: the node was a member before.
	Created, Resumed bool
	// Problem is why the node runs and cannot be used: it was removed from the swarm, or is a manager without a state,
	// and no other manager answers. Empty if all is well.
	Problem string
	// Alone: a member resumed and found no leader. It continues with its last assignments.
	Alone bool
	// Waiting is a paragraph about the tasks that do not run then; empty if all do.
	Waiting string
	// Engine is the address of the engine that runs the node's containers, RuntimeBuiltin for the one in this program.
	Engine string
	// OCIRuntime is native, crun or runc, if the built-in engine runs containers with it, and empty for gVisor.
	// RuntimeWhy says how the node came to its runtime, and RuntimeLimits what containers cannot do with it here.
	OCIRuntime, RuntimeWhy, RuntimeLimits string
	// Overlaps has a line for each subnet of the swarm that the machine also has a route to, and one with its remedy.
	Overlaps string
	// StartError is why the built-in engine cannot start any container on this machine; empty if it can.
	StartError string
	// Drained: the node is not meant to run tasks.
	Drained bool
}

// Settings is a Config with its defaults filled and its addresses parsed.
type Settings struct {
	Config
	Listen    netip.AddrPort                  // control port
	Advertise netip.AddrPort                  // control port as others see it, at the start
	moved     *atomic.Pointer[netip.AddrPort] // where it is since (Advertised)
	MeshBind  netip.AddrPort                  // UDP
	MeshAt    netip.AddrPort                  // UDP as others see it
	Publish   netip.Addr
	Kind      sandbox.Kind
	pools     []netip.Prefix
	// AnyPort is set if no flag chose the mesh's port, so that a joining node takes the swarm's.
	AnyPort bool
	// MachineName is set if no flag chose Hostname, which is then the machine's name at the start.
	MachineName bool
}

// NewSettings checks a Config and fills in what it leaves out.
func NewSettings(c Config) (Settings, error) {
	s := Settings{Config: c, moved: new(atomic.Pointer[netip.AddrPort])}
	if c.DataDir == "" || c.Socket == "" {
		return s, errors.New("a node needs a data directory and a socket path")
	}
	s.Logger = cmp.Or(s.Logger, slog.New(slog.DiscardHandler))
	if s.Hostname == "" {
		name, err := os.Hostname()
		if err != nil {
			return s, fmt.Errorf("find this machine's name: %w (give --hostname)", err)
		}
		s.Hostname, s.MachineName = name, true
	}
	s.ElectionTimeout = cmp.Or(s.ElectionTimeout, DefaultElectionTimeout)
	if s.ElectionTimeout < minElectionTimeout || s.ElectionTimeout > maxElectionTimeout {
		return s, fmt.Errorf("--election-timeout %s: write a time from %s to %s", s.ElectionTimeout,
			minElectionTimeout, maxElectionTimeout)
	}
	s.EngineTimeout = cmp.Or(s.EngineTimeout, DefaultEngineTimeout)
	if s.EngineTimeout < minEngineTimeout {
		return s, fmt.Errorf("--engine-timeout %s: write a time of at least %s", s.EngineTimeout, minEngineTimeout)
	}
	if s.KeepLogsSize > 0 && s.KeepLogsSize < minKeepLogsSize {
		return s, fmt.Errorf("--keep-logs-size %d: write a size of at least 1m, or 0 to keep no logs", s.KeepLogsSize)
	}
	if s.KeepLogsFor != 0 && s.KeepLogsFor < minKeepLogsFor {
		return s, fmt.Errorf("--keep-logs-for %s: write a time of at least 1h", s.KeepLogsFor)
	}
	switch s.Runtime {
	case "", RuntimeAuto, RuntimeDocker, RuntimeBuiltin:
	default:
		return s, fmt.Errorf("--runtime %s: write auto, docker or builtin", s.Runtime)
	}
	for _, name := range s.NoOffloads {
		if !slices.Contains([]string{OffloadSend, OffloadReceive, OffloadTasks, OffloadNone}, name) {
			return s, fmt.Errorf("--no-offload %s: write send, receive, tasks or none", name)
		}
	}
	s.AnyPort = s.DataPathPort == 0
	if s.AnyPort {
		s.DataPathPort = DefaultDataPathPort
	}
	var err error
	if s.Availability, err = availability(c.Availability); err != nil {
		return s, err
	}
	if s.Listen, err = addrPort(c.ListenAddr, DefaultControlPort); err != nil {
		return s, fmt.Errorf("--listen-addr %s: %w", c.ListenAddr, err)
	}
	if err := s.advertiseAt(); err != nil {
		return s, err
	}
	if err := s.MeshAddrs(); err != nil {
		return s, err
	}
	if c.PublishAddr != "" {
		if s.Publish, err = netip.ParseAddr(c.PublishAddr); err != nil {
			return s, fmt.Errorf("--publish-addr %s: not an IP address", c.PublishAddr)
		}
	}
	if c.MetricsAddr != "" {
		if _, err := netip.ParseAddrPort(c.MetricsAddr); err != nil {
			return s, fmt.Errorf("--metrics-addr %s: write ip:port, 127.0.0.1:9464 for this machine only",
				c.MetricsAddr)
		}
	}
	if (c.APIAddr == "") != (c.APICerts == "") {
		return s, errors.New("--api-addr and --api-certs go together: the API is served over TCP to clients with " +
			"certificates only")
	}
	if c.APIAddr != "" {
		if _, err := netip.ParseAddrPort(c.APIAddr); err != nil {
			return s, fmt.Errorf("--api-addr %s: write ip:port, 0.0.0.0:2376 for all addresses", c.APIAddr)
		}
	}
	switch c.TaskDevice {
	case "":
	case "tun":
		s.Kind = sandbox.KindTUN
	case "veth":
		s.Kind = sandbox.KindPacket
	default:
		return s, fmt.Errorf("--task-device %s: write tun or veth, or leave it out for what works here", c.TaskDevice)
	}
	if err := checkResources(c.GenericResources); err != nil {
		return s, err
	}
	s.SubnetSize = cmp.Or(s.SubnetSize, manager.DefaultSubnetSize)
	if s.SubnetSize < 8 || s.SubnetSize > 29 {
		return s, fmt.Errorf("--default-addr-pool-mask-length %d: write a length from 8 to 29", s.SubnetSize)
	}
	if s.pools, err = parsePools(c.DefaultAddrPool, s.SubnetSize); err != nil {
		return s, err
	}
	if (c.Join == "") != (c.Token == "") {
		return s, errors.New("--join and --token go together: a manager prints both with `meshswarm join-token worker`")
	}
	return s, nil
}

// checkResources rejects resources that the scheduler could not count.
func checkResources(list []swarm.GenericResource) error {
	counted, named := map[string]bool{}, map[string]bool{}
	for _, r := range list {
		d, n := r.DiscreteResourceSpec, r.NamedResourceSpec
		validNumber := d != nil && d.Kind != "" && d.Value >= 0
		validName := n != nil && n.Kind != "" && n.Value != ""
		switch {
		case validNumber && n == nil:
			if counted[d.Kind] {
				return fmt.Errorf("--generic-resource %s=%d: its number is given twice", d.Kind, d.Value)
			}
			counted[d.Kind] = true
		case validName && d == nil:
			if named[n.Kind+"="+n.Value] {
				return fmt.Errorf("--generic-resource %s=%s is given twice", n.Kind, n.Value)
			}
			named[n.Kind], named[n.Kind+"="+n.Value] = true, true
		default:
			return errors.New("--generic-resource: write KIND=NUMBER, or KIND=NAME for each one that has a name")
		}
	}
	for kind := range counted {
		if named[kind] {
			return fmt.Errorf("--generic-resource %s is given as a number and by name: write one of both", kind)
		}
	}
	return nil
}

// Name returns the node's name at present.
func (s Settings) Name() string {
	if name, err := os.Hostname(); s.MachineName && err == nil && name != "" {
		return name
	}
	return s.Hostname
}

// Path names a file in the data directory.
func (s Settings) Path(elem ...string) string {
	return filepath.Join(append([]string{s.DataDir}, elem...)...)
}

// availability checks the availability that a request of Docker's API asks for.
func availability(a swarm.NodeAvailability) (swarm.NodeAvailability, error) {
	switch a {
	case "":
		return swarm.NodeAvailabilityActive, nil
	case swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
		return a, nil
	}
	return "", fmt.Errorf("invalid Availability: %q: write active, pause or drain", a)
}

// NewSwarm returns the configuration for a swarm that this node creates.
func (s *Settings) NewSwarm() manager.SwarmConfig {
	c := manager.SwarmConfig{
		Spec:            manager.DefaultSpec(),
		DefaultAddrPool: s.pools,
		SubnetSize:      s.SubnetSize,
		DataPathPort:    s.DataPathPort,
		Advertise:       s.Advertise,
		Availability:    s.Availability,
	}
	var err error
	if c.HostPrefixes, err = hostnet.Prefixes(); err != nil {
		s.Logger.Warn("list the host's networks", "err", err)
	}
	if len(c.DefaultAddrPool) == 0 {
		c.DefaultAddrPool = []netip.Prefix{state.DefaultPool(c.HostPrefixes)}
		if c.SubnetSize < 20 { // the pool would hold too few networks
			c.DefaultAddrPool[0] = state.SwarmPool
		}
	}
	if s.Spec != nil {
		c.Spec = *s.Spec
	}
	return c
}
