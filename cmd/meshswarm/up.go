package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/parent"
)

const controlPort = "2377"

// upOptions are the values of up's flags: the node's own in agent.Config, and those that only this program uses. For
// empty fields, the node uses the values of its last start or its defaults.
type upOptions struct {
	agent.Config
	// These flags have other types than their fields in Config. normalize converts them.
	dataPathPort, subnetSize uint64
	labels, resources        opts.ListOpts

	logLevel, tokenFile string
	detach              bool
	// readyFD is where a detached node reports the result of its start.
	readyFD int64
}

func newUpOptions() *upOptions {
	return &upOptions{
		Config:    agent.Config{DataDir: defaultDataDir(), Socket: defaultSocket()},
		labels:    opts.NewListOpts(opts.ValidateLabel),
		resources: newResourceList(),
		logLevel:  "info",
	}
}

func (p *program) upCommand() *cli.Command {
	o := newUpOptions()
	return &cli.Command{
		Name: "up", Usage: "Start this machine's node",
		Description: "The first start creates a swarm, or joins one with --join and --token. Later starts resume " +
			"from disk, with the flags\n" +
			"of the last start unless you give others. With --no-swarm the first start does neither: use `meshswarm " +
			"swarm init`\n" +
			"or `swarm join`, or the docker command on the node's socket.\n" +
			"SIGTERM stops the node and leaves its tasks running; `meshswarm down` stops both, and so does, with the " +
			"built-in engine,\nthe machine's shutdown.\n" +
			"SIGUSR2 changes it to the program that is installed now, like `meshswarm upgrade self`.",
		Flags: o.flags(),
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			o.useLast(c.IsSet)
			if c.IsSet("data-path-port") && o.dataPathPort == 0 {
				return errDataPathPort
			}
			if err := o.normalize(p.in); err != nil {
				return err
			}
			if err := p.checkUpIsMeant(c, o); err != nil {
				return err
			}
			if o.detach {
				return p.upDetached(c.Context, o)
			}
			var err error
			if o.Parent, err = parent.Connect(); err != nil {
				return err
			}
			if o.Parent == nil {
				return p.becomeParent(c.Context, o)
			}
			return p.runAgent(c.Context, o)
		},
	}
}

// flags declares the flags of up. If a flag's destination is a field of agent.Config, this line is all that it needs
// here: a node in another process gets it, too (args).
func (o *upOptions) flags() []cli.Flag {
	ready := flagInt(&o.readyFD, "ready-fd", "").(*cli.Int64Flag)
	ready.Hidden = true
	return []cli.Flag{
		flagString(&o.AdvertiseAddr, "advertise-addr",
			"Address at which other nodes reach this one (ip or host name, with or without :port; default: of "+
				"--listen-addr or of the default route)"),
		flagString(&o.APIAddr, "api-addr",
			"Also serve the API at IP:PORT, to clients with certificates (default: off)"),
		flagString(&o.APICerts, "api-certs",
			"Folder with the clients' CA (ca.pem), and the server's cert.pem and key.pem"),
		flagString(&o.DataDir, "data-dir", "Folder for what must survive a restart"),
		flagString(&o.DataPathAddr, "data-path-addr",
			"Address or interface for the mesh (default: the advertised one, and any other that is nearer)"),
		withDefault(strconv.Itoa(agent.DefaultDataPathPort),
			flagUint(&o.dataPathPort, "data-path-port", "UDP port of the mesh")),
		flagList(opts.NewListOptsRef(&o.DefaultAddrPool, nil), "default-addr-pool",
			"CIDR for the subnets of networks in a new swarm (default 10.232.0.0/13)"),
		withDefault("24",
			flagUint(&o.subnetSize, "default-addr-pool-mask-length", "Prefix length of these subnets")),
		flagBool(&o.detach, "detach,d", "Run in the background; return when the node is ready"),
		flagString(&o.DockerHost, "docker-host", "Docker engine to run tasks on (default: DOCKER_HOST, the one of "+
			"the last start, or the first that answers)"),
		withDefault(agent.DefaultElectionTimeout.String(), flagDuration(&o.ElectionTimeout, "election-timeout",
			"How long managers wait for a silent leader before they elect another; the same on all managers")),
		withDefault(agent.DefaultEngineTimeout.String(), flagDuration(&o.EngineTimeout, "engine-timeout",
			"How long the Docker engine may be unavailable before this node's tasks run elsewhere")),
		flagBool(&o.ForceNewCluster, "force-new-cluster",
			"Continue as the only manager, with this node's state, when the other managers are lost"),
		flagList(&o.resources, "generic-resource",
			"Generic resource of this node: KIND=NUMBER, or KIND=NAME for each one that has a name"),
		flagString(&o.Hostname, "hostname", "Name of this node (default: the machine's)"),
		flagString(&o.Join, "join", "Join the swarm of the manager at HOST:PORT"),
		flagList(&o.labels, "label", "Engine label of this node (key=value)"),
		flagString(&o.ListenAddr, "listen-addr",
			"Address of the control port (ip or ip:port; default: all addresses, port "+controlPort+")"),
		flagString(&o.logLevel, "log-level", `Log level ("debug", "info", "warn", "error")`),
		flagString(&o.MetricsAddr, "metrics-addr",
			"Serve metrics for Prometheus at IP:PORT, path /metrics (default: off)"),
		flagList(opts.NewListOptsRef(&o.NoOffloads, nil), "no-offload",
			`Do not use this offload of the kernel and the network card: "send" or "receive" (several `+
				`datagrams at once), "tasks" (large packets); "none" enables all`),
		flagBool(&o.NoSwarm, "no-swarm", "Start without a swarm, if the node is not a member of one yet"),
		flagString(&o.OCIRuntime, "oci-runtime",
			`Runtime of the built-in engine: "native", "gvisor" (also called "builtin"), or PATH of crun or runc; `+
				`with --detach it also changes that of a running node (default: the last one; at first native, `+
				`if it can run)`),
		flagString(&o.PublishAddr, "publish-addr", "Address that published ports listen on (default: all)"),
		flagRuntime(&o.Runtime),
		flagString(&o.Socket, "socket", "Unix socket to listen on for clients"),
		flagString(&o.TaskDevice, "task-device",
			`Kind of network device that tasks get, "tun" or "veth" (default: what works here)`),
		flagString(&o.Token, "token", "Join token"),
		flagString(&o.tokenFile, "token-file", "File with the join token, - for standard input (other accounts on "+
			"this machine can read the value of --token for a moment)"),
		ready,
	}
}

// absRuntime makes a value of --oci-runtime that is a path independent of the working directory.
func absRuntime(name string) (string, error) {
	if !strings.Contains(name, "/") {
		return name, nil
	}
	return filepath.Abs(name)
}

func flagRuntime(to *string) cli.Flag {
	return withDefault(agent.RuntimeAuto, flagString(to, "runtime",
		`Where containers run: "docker" (or Podman), "builtin" (in this program), or "auto": on an engine that answers, `+
			`else built in`))
}

// args are the arguments that start a node with these options in another process. The token is not among them: it goes
// through standard input.
func (o *upOptions) args() []string {
	var list []string
	for _, f := range o.flags() {
		switch f.Names()[0] {
		case "detach", "ready-fd", "token", "token-file": // only for the process that starts the other one
		default:
			list = append(list, flagWords(f)...)
		}
	}
	if o.Token != "" {
		list = append(list, "--token-file", "-")
	}
	return list
}

// useLast takes the flags that the program itself needs from the last start, if they were not given now. The node does
// the same for its own flags.
func (o *upOptions) useLast(given func(flag string) bool) {
	last := agent.LastProgramFlags(o.DataDir)
	if !given("socket") {
		o.Socket = cmp.Or(last.Socket, o.Socket)
	}
	if !given("log-level") {
		o.logLevel = cmp.Or(last.LogLevel, o.logLevel)
	}
}

// programFlags are the flags that useLast finds at the next start. Defaults are left out, because another version may
// have other ones.
func (o *upOptions) programFlags() agent.ProgramFlags {
	f, defaults := agent.ProgramFlags{Socket: o.Socket, LogLevel: o.logLevel}, newUpOptions()
	if f.Socket == defaults.Socket {
		f.Socket = ""
	}
	if f.LogLevel == defaults.logLevel {
		f.LogLevel = ""
	}
	return f
}

var errDataPathPort = errors.New("--data-path-port: write a port from 1 to 65535")

// normalize checks the options, and makes paths absolute, so that they mean the same in another process.
func (o *upOptions) normalize(stdin io.Reader) error {
	var err error
	if o.DataDir, err = filepath.Abs(o.DataDir); err != nil {
		return err
	}
	if o.APICerts != "" {
		if o.APICerts, err = filepath.Abs(o.APICerts); err != nil {
			return err
		}
	}
	if o.OCIRuntime, err = absRuntime(o.OCIRuntime); err != nil {
		return err
	}
	if o.Socket, err = filepath.Abs(strings.TrimPrefix(o.Socket, "unix://")); err != nil {
		return err
	}
	if err := checkSocketPath(o.Socket); err != nil {
		return err
	}
	if o.dataPathPort > 65535 {
		return errDataPathPort
	}
	if _, err := parseLevel(o.logLevel); err != nil {
		return err
	}
	o.DataPathPort, o.SubnetSize = uint16(o.dataPathPort), int(o.subnetSize)
	o.Labels = opts.ConvertKVStringsToMap(o.labels.GetSlice())
	if o.GenericResources, err = parseGenericResources(o.resources.GetSlice()); err != nil {
		return err
	}
	if o.Token, err = readToken(o.Token, o.tokenFile, stdin); err != nil {
		return err
	}
	if (o.Join == "") != (o.Token == "") {
		return errors.New("--join and --token go together: `meshswarm join-token worker` on a manager prints both")
	}
	if o.Join != "" && o.NoSwarm {
		return errors.New("--join and --no-swarm exclude each other")
	}
	if o.Join != "" {
		o.Join = withPort(o.Join, controlPort)
	}
	o.ListenAddr = withPort(o.ListenAddr, controlPort)
	return nil
}

func parseLevel(text string) (slog.Level, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(text)); err != nil {
		return 0, fmt.Errorf("--log-level %s: write debug, info, warn or error", text)
	}
	return level, nil
}

// maxToken is the maximum length of a join token.
const maxToken = 4096

// readToken returns the join token of --token or --token-file, "" if neither is given.
func readToken(token, path string, stdin io.Reader) (string, error) {
	if path == "" {
		return token, nil
	}
	if token != "" {
		return "", errors.New("--token and --token-file have the same purpose: give one")
	}
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", fmt.Errorf("read join token: %w", err)
		}
		defer f.Close()
		stdin = f
	}
	text, err := io.ReadAll(io.LimitReader(stdin, maxToken))
	if err != nil {
		return "", fmt.Errorf("read join token: %w", err)
	}
	if token = strings.TrimSpace(string(text)); token == "" {
		return "", fmt.Errorf("no join token in %s", path)
	}
	return token, nil
}

// withPort adds the port if an address has none.
func withPort(addr, port string) string {
	if _, _, err := net.SplitHostPort(addr); err == nil || addr == "" {
		return addr
	}
	return net.JoinHostPort(strings.Trim(addr, "[]"), port)
}
