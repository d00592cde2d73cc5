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
	role    string
	sudo    bool
	up      []string
	release map[string]upgrade.Binary
	// swarm is a manager; nil until there is one.
	swarm *client.Client
	// through is that manager's machine, if it is reached by ssh.
	through machine
}

// machine is an argument of the command. name is the host in url.
type machine struct{ url, name string }

// Command is `node add`.
func Command(p *command.Program) *cli.Command {
	a := adding{Program: p, role: "worker"}
	var advertise, release string
	return &cli.Command{
		Name: "add", Usage: "Make nodes of other machines, over ssh",
		ArgsUsage: "ssh://USER@HOST[:PORT]... [-- FLAGS OF UP]",
		Description: "It sends the binary, checks the machine, joins, and turns the start at boot on. Without a " +
			"swarm, the first machine\ncreates one, which becomes the current context. After a break, run the same " +
			"command again.",
		Flags: []cli.Flag{
			flags.String(&advertise, "advertise-addr",
				"Address or interface at which other nodes reach the machine (default: of its default route)"),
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
			if release != "" {
				if a.release, err = upgrade.ReadBinaries("--release", release); err != nil {
					return err
				}
			}
			return a.run(c.Context, machines)
		},
	}
}

// parse returns the machines, and keeps the flags for them.
func (a *adding) parse(args []string, advertise string) (machines []machine, err error) {
	for ; len(args) > 0 && !strings.HasPrefix(args[0], "-"); args = args[1:] {
		spec, err := command.ParseSSH(args[0])
		if err != nil || strings.Trim(spec.Path, "/") != "" {
			return nil, fmt.Errorf("%q is not a machine: write ssh://user@host[:port]", args[0])
		}
		machines = append(machines, machine{strings.TrimRight(args[0], "/"), spec.Host})
	}
	if a.up = args; advertise != "" {
		a.up = append([]string{"--advertise-addr=" + advertise}, args...)
	}
	host, _, _ := net.SplitHostPort(advertise)
	switch _, notIP := netip.ParseAddr(cmp.Or(host, advertise)); {
	case len(machines) == 0:
		return nil, errors.New("requires at least 1 machine: ssh://user@host[:port]")
	case a.role != "worker" && a.role != "manager":
		return nil, fmt.Errorf("unknown role %q: write worker or manager", a.role)
	case len(machines) > 1 && notIP == nil:
		return nil, fmt.Errorf("%s can be the address of only one machine: add each by itself, or name an interface",
			advertise)
	}
	return machines, nil
}

// run adds all machines that it can. It prints the error of each that it cannot.
func (a *adding) run(ctx context.Context, machines []machine) (failed error) {
	if spec, err := command.ParseSSH(a.Address()); err == nil {
		a.through = machine{strings.TrimSuffix(a.Address(), spec.Path), spec.Host}
	}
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
		if err = a.add(ctx, machines[first]); !errors.Is(err, errNoManager) {
			report(machines[first], err)
			machines = slices.Delete(machines, first, first+1)
		}
	}
	if wasLost := errors.Is(err, errNoManager); a.swarm == nil && hadSwarm && len(machines) > 0 {
		if a.swarm, err = a.Client(); err == nil {
			_, err = a.swarm.SwarmInspect(ctx)
		}
		if err != nil && wasLost && ctx.Err() == nil {
			return fmt.Errorf("%s is no manager any more, and no other one is known to answer: for a new swarm, run "+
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
		return errors.New("interrupted: the same command goes on from here")
	}
	return failed
}
