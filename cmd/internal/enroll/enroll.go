package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/upgrade"
)

// adding is one run of `node add`.
type adding struct {
	*command.Program
	role string
	sudo bool
	key  string
	// availability is empty unless the user has named one.
	availability string
	up           []string
	release      map[string]upgrade.Binary
	// swarm is a manager; nil until there is one.
	swarm *client.Client
	// through is that manager's machine, if it is reached by ssh.
	through machine
	// ready are the machines that were added, or were nodes already.
	ready []readyMachine
	// warnings are printed last, where they are seen.
	warnings []string
}

// machine is an argument of the command. name is the host in url.
type machine struct{ url, name string }

// machineAt returns the machine at an ssh address, and the zero value for any other address.
func machineAt(host string) machine {
	spec, err := command.ParseSSH(host)
	if err != nil {
		return machine{}
	}
	return machine{command.SSHAccount(host), spec.Host}
}

// Command is `node add`.
func Command(p *command.Program) *cli.Command {
	a := adding{Program: p, role: "worker"}
	var advertise, runtime, release string
	return &cli.Command{
		Name: "add", Usage: "Add machines to the swarm, over ssh",
		ArgsUsage: "ssh://USER@HOST[:PORT]... [-- FLAGS OF UP]",
		Description: "It sends the binary, checks the machine, joins it, and enables start at boot. Without a swarm, " +
			"the first machine\ncreates one, which becomes the current context. If interrupted, run the same command " +
			"again.\nA node that runs with other flags is restarted, and its tasks keep running. `meshswarm node rm " +
			"ssh://USER@HOST`\nundoes it.",
		Flags: []cli.Flag{
			flags.String(&advertise, "advertise-addr", "Address or interface at which other nodes reach the machine "+
				"(default: the address of its default route, or the ssh address if it is on another network)"),
			flags.String(&a.availability, "availability",
				`Whether the new nodes run tasks: "active", "pause" or "drain", which needs no container runtime`),
			KeyFlag(&a.key),
			flags.String(&runtime, "oci-runtime", "Runtime of the built-in engine, as for meshswarm up"),
			flags.String(&release, "release",
				"Directory of a release, or a binary, to send (default: a manager's binary, or this one on Linux)"),
			flags.String(&a.role, "role", `Role of the new nodes: "worker" or "manager"`),
			flags.Bool(&a.sudo, "sudo", "Run the steps that need root with sudo, instead of printing them"),
		},
		Action: func(c *cli.Context) error {
			machines, err := a.parse(c.Args().Slice(), advertise)
			if err != nil {
				return command.UsageError(c.Command.HelpName, "%w", err)
			}
			if a.availability != "" {
				a.up = append(a.up, "--availability="+a.availability)
			}
			if runtime != "" {
				a.up = append(a.up, "--oci-runtime="+runtime)
			}
			if release != "" {
				if a.release, err = upgrade.ReadBinaries("--release", release); err != nil {
					return err
				}
			}
			return a.run(c.Context, machines)
		},
	}
}

// KeyFlag declares the flag for ssh's private key.
func KeyFlag(to *string) cli.Flag {
	return flags.String(to, "identity,i", "File with the private key for ssh; later commands use it, too")
}

// ParseMachine returns the ssh address that an argument stands for, and its host. The scheme may be left out.
func ParseMachine(arg string) (url, host string, err error) {
	url = strings.TrimRight(arg, "/")
	if !strings.Contains(arg, "://") {
		url = "ssh://" + url
	}
	spec, err := command.ParseSSH(url)
	if err != nil || spec.Path != "" {
		return "", "", fmt.Errorf("%q is not a machine: write ssh://user@host[:port]", arg)
	}
	return url, spec.Host, nil
}

// parse returns the machines among the arguments, and stores the flags for `up` that follow them in a.up.
func (a *adding) parse(args []string, advertise string) (machines []machine, err error) {
	for ; len(args) > 0 && !strings.HasPrefix(args[0], "-"); args = args[1:] {
		url, host, err := ParseMachine(args[0])
		if err != nil {
			return nil, err
		}
		machines = append(machines, machine{url, host})
	}
	a.up = args
	if advertise != "" {
		a.up = append([]string{"--advertise-addr=" + advertise}, args...)
	}
	host, _, _ := net.SplitHostPort(advertise)
	switch _, notIP := netip.ParseAddr(cmp.Or(host, advertise)); {
	case len(machines) == 0:
		return nil, errors.New("requires at least 1 machine: ssh://user@host[:port]")
	case a.role != "worker" && a.role != "manager":
		return nil, fmt.Errorf("unknown role %q: write worker or manager", a.role)
	case len(machines) > 1 && notIP == nil:
		return nil, fmt.Errorf("%s can be the address of only one machine: add the machines one at a time, or name "+
			"an interface",
			advertise)
	}
	return machines, nil
}

// run adds all machines that it can, and prints an error for each of the others.
func (a *adding) run(ctx context.Context, machines []machine) (failed error) {
	defer func() { a.Warn(a.warnings) }()
	a.through = machineAt(a.Address())
	report := func(m machine, err error) {
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(a.Err, "%s: %s\n", m.name, output.Printable(output.OneLine(a.DescribeError(err))))
			failed = &command.StatusError{Code: 1}
		}
	}
	// The machine through which the swarm is reached comes first, so that one login serves for both.
	first, hadSwarm := slices.Index(machines, a.through), a.HasSwarm()
	if !hadSwarm {
		first = 0
	}
	a.AnnounceSwarm()
	var err error
	if first >= 0 {
		err = a.add(ctx, machines[first])
		if !errors.Is(err, errNoManager) {
			report(machines[first], err)
			machines = slices.Delete(machines, first, first+1)
		}
	}
	wasLost := errors.Is(err, errNoManager)
	if a.swarm == nil && hadSwarm && len(machines) > 0 {
		if a.swarm, err = a.Client(); err == nil {
			_, err = a.swarm.SwarmInspect(ctx)
		}
		if err != nil && wasLost && ctx.Err() == nil {
			return fmt.Errorf("%s is no longer a manager, and no other known manager answers: for a new swarm, run "+
				"`meshswarm context use default` first", a.through.name)
		} else if err != nil {
			return err
		}
	}
	for _, m := range machines {
		if a.swarm == nil {
			report(m, errors.New("not added, because there is no swarm yet"))
		} else if ctx.Err() == nil {
			report(m, a.add(ctx, m))
		}
	}
	if ctx.Err() != nil {
		return errors.New("interrupted: run the same command again to continue")
	}
	a.warnings = append(a.closedPorts(ctx), a.warnings...)
	return failed
}
