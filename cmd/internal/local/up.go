package local

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/parent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// UpOptions are the values of up's flags: the node's own in config.Config, and those that only this program uses. For
// empty fields, the node uses the values of its last start or its defaults.
type UpOptions struct {
	config.Config
	// These flags have other types than their fields in Config. normalize converts them.
	dataPathPort, subnetSize uint64
	LabelList, ResourceList  opts.ListOpts

	keepLogsFor, keepLogsSize string

	LogLevel, tokenFile string
	detach              bool
	// readyFD is where a detached node reports the result of its start.
	readyFD int64
}

// NewUpOptions returns the defaults.
func NewUpOptions() *UpOptions {
	return &UpOptions{
		DataDir: command.DefaultDataDir(), Socket: command.DefaultSocket(),
		LabelList:    opts.NewListOpts(opts.ValidateLabel),
		ResourceList: command.NewResourceList(),
		LogLevel:     "info",
	}
}

// UpCommand is `up`. node runs the node.
func UpCommand(p *command.Program, node NodeFunc) *cli.Command {
	o := NewUpOptions()
	return &cli.Command{
		Name: "up", Usage: "Start this machine's node",
		Description: "The first start creates a swarm, or joins one with --join and --token. Later starts resume " +
			"from disk, with the flags\n" +
			"of the last start unless you give others. With --no-swarm the first start does neither: use `meshswarm " +
			"swarm init`\n" +
			"or `swarm join`, or the docker command on the node's socket.\n" +
			"SIGTERM stops the node and leaves its tasks running; `meshswarm down` stops both, and so does, with the " +
			"built-in engine,\nthe machine's shutdown.\n" +
			"SIGUSR2 switches it to the binary that is installed now, like `meshswarm upgrade self`.",
		Flags: o.flags(),
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			o.useLast(c.IsSet)
			if c.IsSet("data-path-port") && o.dataPathPort == 0 {
				return errDataPathPort
			}
			if err := o.normalize(p.In); err != nil {
				return err
			}
			if err := checkUpIsMeant(c, p, o); err != nil {
				return err
			}
			var err error
			o.Parent, err = parent.Connect(func() error { return agent.CheckTakeover(c.Context, o.DataDir) })
			if err != nil {
				return err
			}
			if err := checkProxy(p, o); err != nil {
				return err
			}
			if o.Parent != nil {
				return runAgent(c.Context, p, o, node)
			}
			if startedForOtherMachine(o.DataDir) {
				fmt.Fprintln(p.Err, "This unit is for the node of another machine with the same home directory.")
				return nil
			}
			if err := checkMachine(p, o, c.IsSet("data-dir")); err != nil {
				return err
			}
			if err := o.checkWritable(); err != nil {
				return err
			}
			noteAvailability(p, o)
			if o.detach {
				return upDetached(c.Context, p, o)
			}
			return becomeParent(c.Context, p, o)
		},
	}
}

// flags declares the flags of up. A flag whose destination is a field of config.Config needs only its line here,
// because args passes it on to a node in another process.
func (o *UpOptions) flags() []cli.Flag {
	ready := flags.Int(&o.readyFD, "ready-fd", "").(*cli.Int64Flag)
	ready.Hidden = true
	return []cli.Flag{
		flags.Bool(&o.AcceptLoss, "accept-loss",
			"With --force-new-cluster: drop the changes that cannot be read from a damaged state"),
		flags.String(&o.AdvertiseAddr, "advertise-addr",
			"Address at which other nodes reach this one (IP or hostname, with an optional :port; default: "+
				"--listen-addr, or the address of the default route)"),
		flags.String(&o.APIAddr, "api-addr",
			"Also serve the API at IP:PORT, to clients with certificates (default: off)"),
		flags.String(&o.APICerts, "api-certs",
			"Directory with the clients' CA (ca.pem), and the server's cert.pem and key.pem"),
		FlagAvailability(&o.Availability),
		flags.String(&o.DataDir, "data-dir", "Data directory of the node"),
		flags.String(&o.DataPathAddr, "data-path-addr",
			"Address or interface for the mesh (default: the advertised one, and any other that is nearer)"),
		flags.WithDefault(strconv.Itoa(config.DefaultDataPathPort),
			flags.Uint(&o.dataPathPort, "data-path-port", "UDP port of the mesh")),
		flags.List(opts.NewListOptsRef(&o.DefaultAddrPool, nil), "default-addr-pool",
			"CIDR for the subnets of networks in a new swarm (default 10.232.0.0/13)"),
		flags.WithDefault("24",
			flags.Uint(&o.subnetSize, "default-addr-pool-mask-length", "Prefix length of these subnets")),
		flags.Bool(&o.detach, "detach,d", "Run in the background; return when the node is ready"),
		flags.String(&o.DockerHost, "docker-host", "Docker engine to run tasks on (default: DOCKER_HOST, the engine "+
			"used last time, or the first that answers)"),
		flags.WithDefault(config.DefaultElectionTimeout.String(), flags.Duration(&o.ElectionTimeout, "election-timeout",
			"How long managers wait for a silent leader before they elect another; the same on all managers")),
		flags.WithDefault(config.DefaultEngineTimeout.String(), flags.Duration(&o.EngineTimeout, "engine-timeout",
			"How long the Docker engine may be unavailable before this node's tasks run elsewhere")),
		flags.Bool(&o.ForceNewCluster, "force-new-cluster",
			"Continue as the only manager, with this node's state, when the other managers are lost"),
		flags.List(&o.ResourceList, "generic-resource",
			"Generic resource of this node: KIND=NUMBER, or KIND=NAME for each one that has a name"),
		flags.String(&o.Hostname, "hostname", "Name of this node (default: the machine's)"),
		flags.String(&o.Join, "join", "Join the swarm of the manager at HOST:PORT"),
		flags.String(&o.keepLogsFor, "keep-logs-for", "How long this node keeps logs (default 30d)"),
		flags.String(&o.keepLogsSize, "keep-logs-size",
			"Disk space for the logs that this node keeps, or 0 for none (default: 1g, at most 5% of the disk)"),
		flags.List(&o.LabelList, "label", "Engine label of this node (key=value)"),
		flags.String(&o.ListenAddr, "listen-addr",
			"Address of the control port (ip or ip:port; default: all addresses, port "+command.ControlPort+")"),
		flags.String(&o.LogLevel, "log-level", `How much to log: "debug", "info", "warn" or "error"`),
		flags.String(&o.MetricsAddr, "metrics-addr",
			"Serve metrics for Prometheus at IP:PORT, path /metrics (default: off)"),
		flags.List(opts.NewListOptsRef(&o.NoOffloads, nil), "no-offload",
			`Disable a kernel or network card offload: "send" or "receive" (several `+
				`datagrams at once), "tasks" (large packets); "none" enables all`),
		flags.Bool(&o.NoSwarm, "no-swarm", "Start without a swarm, if the node is not a member of one yet"),
		flags.String(&o.OCIRuntime, "oci-runtime",
			`Runtime of the built-in engine: "native", "gvisor" (also called "builtin"), "gvisor-landlock" (needs no `+
				`namespaces), "gvisor-unconfined" (nor Landlock), or PATH of crun or runc; with --detach it also `+
				`changes a running node's runtime (default: the last one; for a new node native, else gvisor, `+
				`else gvisor-landlock)`),
		flags.String(&o.PublishAddr, "publish-addr", "Address that published ports listen on (default: all)"),
		FlagRuntime(&o.Runtime),
		flags.String(&o.Socket, "socket", "Unix socket to listen on for clients"),
		flags.String(&o.TaskDevice, "task-device",
			`Kind of network device that tasks get, "tun" or "veth" (default: what works here)`),
		flags.String(&o.Token, "token", "Join token"),
		flags.String(&o.tokenFile, "token-file", "File with the join token, - for standard input (other accounts on "+
			"this machine can read the value of --token for a moment)"),
		ready,
	}
}

// AbsRuntime makes a value of --oci-runtime that is a path independent of the working directory.
func AbsRuntime(name string) (string, error) {
	if !strings.Contains(name, "/") {
		return name, nil
	}
	return filepath.Abs(name)
}

// FlagRuntime declares --runtime.
func FlagRuntime(to *string) cli.Flag {
	return flags.WithDefault(config.RuntimeAuto, flags.String(to, "runtime",
		`Where containers run: "docker" (or Podman), "builtin" (in this binary), or "auto": on an engine that `+
			`answers, else built in`))
}

// FlagAvailability declares --availability.
func FlagAvailability(to *swarm.NodeAvailability) cli.Flag {
	return flags.WithDefault(string(swarm.NodeAvailabilityActive), flags.String((*string)(to), "availability",
		`Availability of a new node: "active", "pause", or "drain" for a manager or entry node without tasks, which `+
			`need not be able to run containers`))
}

// args are the arguments that start a node with these options in another process. The token is not among them: it goes
// through standard input.
func (o *UpOptions) args() []string {
	var list []string
	for _, f := range o.flags() {
		switch f.Names()[0] {
		case "detach", "ready-fd", "token", "token-file": // only for the process that starts the other one
		default:
			list = append(list, flags.Words(f)...)
		}
	}
	if o.Token != "" {
		list = append(list, "--token-file", "-")
	}
	return list
}

// useLast takes the flags that the program itself needs from the last start, if they were not given now. The node does
// the same for its own flags.
func (o *UpOptions) useLast(given func(flag string) bool) {
	last := config.LastProgramFlags(o.DataDir)
	if !given("socket") {
		o.Socket = cmp.Or(last.Socket, o.Socket)
	}
	if !given("log-level") {
		o.LogLevel = cmp.Or(last.LogLevel, o.LogLevel)
	}
}

// programFlags are the flags that useLast finds at the next start. Defaults are left out, because another version may
// have other ones.
func (o *UpOptions) programFlags() config.ProgramFlags {
	f, defaults := config.ProgramFlags{Socket: o.Socket, LogLevel: o.LogLevel}, NewUpOptions()
	if f.Socket == defaults.Socket {
		f.Socket = ""
	}
	if f.LogLevel == defaults.LogLevel {
		f.LogLevel = ""
	}
	return f
}

var errDataPathPort = errors.New("--data-path-port: write a port from 1 to 65535")

// normalize checks the options, and makes paths absolute, so that they mean the same in another process.
func (o *UpOptions) normalize(stdin io.Reader) error {
	var err error
	if o.DataDir, err = filepath.Abs(o.DataDir); err != nil {
		return err
	}
	if o.APICerts != "" {
		if o.APICerts, err = filepath.Abs(o.APICerts); err != nil {
			return err
		}
	}
	if o.OCIRuntime, err = AbsRuntime(o.OCIRuntime); err != nil {
		return err
	}
	if o.Socket, err = filepath.Abs(strings.TrimPrefix(o.Socket, "unix://")); err != nil {
		return err
	}
	if err := command.CheckSocketPath(o.Socket); err != nil {
		return err
	}
	if o.dataPathPort > 65535 {
		return errDataPathPort
	}
	switch o.Availability {
	case "", swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
	default:
		return fmt.Errorf("--availability %s: write active, pause or drain", o.Availability)
	}
	if _, err := parseLevel(o.LogLevel); err != nil {
		return err
	}
	if err := o.parseKeepLogs(); err != nil {
		return err
	}
	o.DataPathPort, o.SubnetSize = uint16(o.dataPathPort), int(o.subnetSize)
	o.Labels = opts.ConvertKVStringsToMap(o.LabelList.GetSlice())
	if o.GenericResources, err = command.ParseGenericResources(o.ResourceList.GetSlice()); err != nil {
		return err
	}
	if o.Token, err = command.ReadToken(o.Token, o.tokenFile, stdin); err != nil {
		return err
	}
	if (o.Join == "") != (o.Token == "") {
		return errors.New("--join and --token must be used together: `meshswarm join-token worker` on a manager " +
			"prints both")
	}
	if o.AcceptLoss && !o.ForceNewCluster {
		return errors.New("--accept-loss needs --force-new-cluster")
	}
	if o.Join != "" && o.NoSwarm {
		return errors.New("--join and --no-swarm cannot be used together")
	}
	if o.Join != "" {
		o.Join = withPort(o.Join, command.ControlPort)
	}
	o.ListenAddr = withPort(o.ListenAddr, command.ControlPort)
	return nil
}

func parseLevel(text string) (slog.Level, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(text)); err != nil {
		return 0, fmt.Errorf("--log-level %s: write debug, info, warn or error", text)
	}
	return level, nil
}

// withPort adds the port if an address has none.
func withPort(addr, port string) string {
	if _, _, err := net.SplitHostPort(addr); err == nil || addr == "" {
		return addr
	}
	return net.JoinHostPort(strings.Trim(addr, "[]"), port)
}

// checkUpIsMeant keeps a user from creating a local swarm by mistake while their other commands go to a remote one.
// Without a terminal it only prints a note.
func checkUpIsMeant(c *cli.Context, p *command.Program, o *UpOptions) error {
	elsewhere := (p.NamesNode() || p.ContextName() != "") && p.Address() != "unix://"+o.Socket
	createsSwarm := o.Join == "" && !o.NoSwarm
	if !elsewhere || !createsSwarm {
		return nil
	}
	isSpawned := o.readyFD != 0
	namesOwnPaths := c.IsSet("data-dir") || c.IsSet("socket")
	if isSpawned || namesOwnPaths {
		return nil
	}
	if agent.ReadLastMembership(o.DataDir).NodeID != "" {
		return nil
	}
	text := fmt.Sprintf("`up` creates a swarm on this machine, while other commands go to %s: `meshswarm deploy` "+
		"starts a Compose file there", p.Address())
	if p.Attended() && !p.NamesNode() && p.ContextName() == p.CurrentSwarm() {
		return fmt.Errorf("%s. For a swarm here, run `meshswarm context use default` first", text)
	}
	if p.Attended() {
		return fmt.Errorf("%s. For a swarm here, run `up` without --host, --context and %s", text, command.HostEnv)
	}
	fmt.Fprintln(p.Err, "note:", text)
	return nil
}

// checkWritable names both flags at once if neither path can be written, as in a read-only home. The start itself
// reports a single one.
func (o *UpOptions) checkWritable() error {
	dirErr := canWriteIn(o.DataDir)
	if dirErr == nil || canWriteIn(filepath.Dir(o.Socket)) == nil {
		return nil
	}
	return fmt.Errorf("cannot write to the data directory %s (%w), nor create the socket %s: choose other paths with "+
		"--data-dir and --socket", o.DataDir, dirErr, o.Socket)
}

// canWriteIn checks a directory, or the nearest one above it that exists.
func canWriteIn(dir string) error {
	err := unix.Access(dir, unix.W_OK)
	if above := filepath.Dir(dir); errors.Is(err, unix.ENOENT) && above != dir {
		return canWriteIn(above)
	}
	return err
}

// noteAvailability prints a note that --availability has no effect on a node that is already in a swarm. That is no
// error, because a service manager repeats the flags of the first start.
func noteAvailability(p *command.Program, o *UpOptions) {
	if o.Availability == "" {
		return
	}
	if id := agent.ReadLastMembership(o.DataDir).NodeID; id != "" {
		fmt.Fprintf(p.Err, "note: this node is in a swarm already, and keeps its availability. To change it, run "+
			"`meshswarm node update --availability %s %s` on a manager\n", o.Availability, id)
	}
}
