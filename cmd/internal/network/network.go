// Package network has the commands for networks.
//
// `network create` defaults to an overlay network, because that is what users mean on a node of a swarm. The docker
// command creates a bridge unless it gets `-d overlay`.
package network

import (
	"errors"
	"fmt"
	"net/netip"
	"sort"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

const networkTable = "table {{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}"

// Command is `network`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "network", Usage: "Create, show and delete networks",
		Subcommands: []*cli.Command{
			connectCommand(p), createCommand(p), disconnectCommand(p), inspectCommand(p), listCommand(p),
			moveIngressCommand(p), pruneCommand(p), removeCommand(p),
			command.ShareCommand(p, state.KindNetwork,
				"The services of those stacks can reach every port of every service in the network."),
		},
	}
}

// networkOptions are the values of the flags of network create.
type networkOptions struct {
	driver, ipamDriver            string
	scope, configFrom             string
	internal, attachable, ingress bool
	ipv4, ipv6, configOnly        bool
	labels                        opts.ListOpts
	driverOpts, ipamOpts, aux     opts.MapOpts
	subnets, ranges, gateways     opts.ListOpts
}

func createCommand(p *command.Program) *cli.Command {
	plain := func() opts.ListOpts { return opts.NewListOpts(nil) }
	o := networkOptions{
		driver:     "overlay",
		ipamDriver: "default",
		ipv4:       true,
		labels:     opts.NewListOpts(opts.ValidateLabel),
		driverOpts: *opts.NewMapOpts(nil, nil),
		ipamOpts:   *opts.NewMapOpts(nil, nil),
		aux:        *opts.NewMapOpts(nil, nil),
		subnets:    plain(),
		ranges:     plain(),
		gateways:   plain(),
	}
	return &cli.Command{
		Name: "create", Usage: "Create a network", ArgsUsage: "NETWORK",
		Flags: []cli.Flag{
			flags.Bool(&o.attachable, "attachable", "Allow standalone containers to attach"),
			flags.Var(&o.aux, "aux-address", "Reserved address that is never assigned to a task (NAME=ADDRESS)"),
			flags.String(&o.configFrom, "config-from", "Copy the settings from this --config-only network"),
			flags.Bool(&o.configOnly, "config-only", "Only store settings, for --config-from"),
			flags.String(&o.driver, "driver,d", "Network driver"),
			flags.List(&o.gateways, "gateway", "Gateway address in a --subnet"),
			flags.Bool(&o.ingress, "ingress", "Make it the ingress network, for published ports"),
			flags.Bool(&o.internal, "internal", "Give its tasks no route to the outside"),
			flags.List(&o.ranges, "ip-range", "Part of a --subnet from which tasks get addresses"),
			flags.String(&o.ipamDriver, "ipam-driver", "Driver that assigns the addresses"),
			flags.Var(&o.ipamOpts, "ipam-opt", "Option of the --ipam-driver (key=value)"),
			flags.Bool(&o.ipv4, "ipv4", "Give tasks IPv4 addresses"),
			flags.Bool(&o.ipv6, "ipv6", "Give tasks IPv6 addresses"),
			flags.List(&o.labels, "label", "Label of the network (key=value)"),
			flags.Var(&o.driverOpts, "opt,o", "Option of the driver (key=value)"),
			flags.String(&o.scope, "scope", `Scope of the network: "swarm" or "local"`),
			flags.List(&o.subnets, "subnet", "Subnet of the network (CIDR)"),
		},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			request, err := o.request(c.IsSet)
			if err != nil {
				return err
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			made, err := node.NetworkCreate(c.Context, c.Args().First(), request)
			if err != nil {
				return err
			}
			if made.Warning != "" {
				fmt.Fprintln(p.Err, made.Warning)
			}
			fmt.Fprintln(p.Out, made.ID)
			return nil
		},
	}
}

func (o *networkOptions) request(set func(string) bool) (network.CreateOptions, error) {
	configs, err := ipamConfigs(words(o.subnets), words(o.ranges), words(o.gateways), o.aux.GetAll())
	if err != nil {
		return network.CreateOptions{}, err
	}
	request := network.CreateOptions{
		Driver: o.driver, Options: o.driverOpts.GetAll(),
		IPAM:     &network.IPAM{Driver: o.ipamDriver, Config: configs, Options: o.ipamOpts.GetAll()},
		Internal: o.internal, Attachable: o.attachable, Ingress: o.ingress,
		Labels: opts.ConvertKVStringsToMap(o.labels.GetSlice()),
		Scope:  o.scope, ConfigOnly: o.configOnly,
	}
	if o.configFrom != "" {
		request.ConfigFrom = &network.ConfigReference{Network: o.configFrom}
	}
	if set("ipv4") {
		request.EnableIPv4 = &o.ipv4
	}
	if set("ipv6") {
		request.EnableIPv6 = &o.ipv6
	}
	return request, nil
}

// words are a flag's values, each of which may be a list with commas.
func words(list opts.ListOpts) []string {
	var out []string
	for _, v := range list.GetSlice() {
		out = append(out, strings.Split(v, ",")...)
	}
	return out
}

// ipamConfigs assigns each range, gateway and auxiliary address to the subnet that contains it.
func ipamConfigs(subnets, ranges, gateways []string, aux map[string]string) ([]network.IPAMConfig, error) {
	configs := make([]network.IPAMConfig, 0, len(subnets))
	prefixes := make([]netip.Prefix, 0, len(subnets))
	for _, s := range subnets {
		prefix, err := netip.ParsePrefix(s)
		if err != nil {
			return nil, fmt.Errorf("invalid subnet %s: write it as 10.1.0.0/24", s)
		}
		for i, other := range prefixes {
			if other.Overlaps(prefix) {
				return nil, fmt.Errorf("subnets %s and %s overlap", subnets[i], s)
			}
		}
		prefixes = append(prefixes, prefix)
		configs = append(configs, network.IPAMConfig{Subnet: s, AuxAddress: map[string]string{}})
	}
	owner := func(what, text string) (*network.IPAMConfig, error) {
		addr, err := netip.ParseAddr(strings.Split(text, "/")[0])
		if err != nil {
			return nil, fmt.Errorf("invalid %s %s: %w", what, text, err)
		}
		for i, prefix := range prefixes {
			if prefix.Contains(addr) {
				return &configs[i], nil
			}
		}
		return nil, fmt.Errorf("no matching subnet for %s %s", what, text)
	}
	one := func(what, text string, field func(*network.IPAMConfig) *string) error {
		config, err := owner(what, text)
		if err != nil {
			return err
		}
		if *field(config) != "" {
			return fmt.Errorf("cannot configure multiple %ss (%s, %s) on the same subnet (%s)", what, text,
				*field(config), config.Subnet)
		}
		*field(config) = text
		return nil
	}
	var failures []error
	for _, r := range ranges {
		failures = append(failures, one("range", r, func(c *network.IPAMConfig) *string { return &c.IPRange }))
	}
	for _, g := range gateways {
		failures = append(failures, one("gateway", g, func(c *network.IPAMConfig) *string { return &c.Gateway }))
	}
	for name, a := range aux {
		config, err := owner("aux-address", a)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		config.AuxAddress[name] = a
	}
	return configs, errors.Join(failures...)
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "Show the networks",
		Flags: append(list.Flags("Print only the IDs"), list.TruncFlag()),
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			networks, err := node.NetworkList(c.Context, network.ListOptions{Filters: list.Filter.Value()})
			if err != nil {
				return err
			}
			sort.Slice(networks, func(i, j int) bool {
				return sortorder.NaturalLess(networks[i].Name, networks[j].Name)
			})
			header := &networkRow{Header: formatter.SubHeaderContext{
				"ID":        "NETWORK ID",
				"Name":      formatter.NameHeader,
				"Driver":    formatter.DriverHeader,
				"Scope":     formatter.ScopeHeader,
				"IPv4":      "IPV4",
				"IPv6":      "IPV6",
				"Internal":  "INTERNAL",
				"Labels":    formatter.LabelsHeader,
				"CreatedAt": formatter.CreatedAtHeader,
			}}
			return output.Table(list.Formatter(p, networkTable, "networksFormat"), header, networks,
				func(n network.Summary) formatter.SubContext {
					return &networkRow{n: n, trunc: !list.NoTrunc}
				})
		}),
	}
}

// networkRow has the columns of network ls; its methods are the fields of --format.
type networkRow struct {
	formatter.HeaderContext
	n     network.Summary
	trunc bool
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *networkRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *networkRow) ID() string {
	if r.trunc {
		return formatter.TruncateID(r.n.ID)
	}
	return r.n.ID
}

func (r *networkRow) Name() string             { return r.n.Name }
func (r *networkRow) Driver() string           { return r.n.Driver }
func (r *networkRow) Scope() string            { return r.n.Scope }
func (r *networkRow) IPv4() string             { return strconv.FormatBool(r.n.EnableIPv4) }
func (r *networkRow) IPv6() string             { return strconv.FormatBool(r.n.EnableIPv6) }
func (r *networkRow) Internal() string         { return strconv.FormatBool(r.n.Internal) }
func (r *networkRow) Label(name string) string { return r.n.Labels[name] }
func (r *networkRow) CreatedAt() string        { return r.n.Created.String() }
func (r *networkRow) Labels() string           { return output.JoinLabels(r.n.Labels) }

func inspectCommand(p *command.Program) *cli.Command {
	var format string
	var verbose bool
	return &cli.Command{
		Name: "inspect", Usage: "Show the details of networks",
		ArgsUsage: "NETWORK [NETWORK...]",
		Flags: []cli.Flag{
			flags.String(&format, "format,f", command.InspectUsage),
			flags.Bool(&verbose, "verbose,v", "Include the services and their tasks"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return p.Inspect(c.Args().Slice(), format, false, func(name string) (any, []byte, error) {
				return node.NetworkInspectWithRaw(c.Context, name, network.InspectOptions{Verbose: verbose})
			})
		}),
	}
}

func removeCommand(p *command.Program) *cli.Command {
	var force bool
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Delete networks",
		ArgsUsage: "NETWORK [NETWORK...]",
		Flags:     []cli.Flag{flags.Bool(&force, "force,f", "Do not fail if a network does not exist")},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return p.ForEachName(c.Args().Slice(), func(name string) error {
				if n, err := node.NetworkInspect(c.Context, name, network.InspectOptions{}); err == nil &&
					n.Ingress && !force {
					yes, err := p.Confirm("WARNING! Without the ingress network no port can be published, until " +
						"another one is created with --ingress.")
					if err != nil || !yes {
						return errors.Join(err, errors.New("network "+name+" was not removed"))
					}
				}
				err := node.NetworkRemove(c.Context, name)
				if force && errdefs.IsNotFound(err) {
					return nil
				}
				return err
			})
		}),
	}
}

func pruneCommand(p *command.Program) *cli.Command {
	var force bool
	filter := flags.NewFilterOption()
	return &cli.Command{
		Name: "prune", Usage: "Delete unused networks",
		Flags: []cli.Flag{
			flags.Var(&filter, "filter", `Delete only what matches ("until=<timestamp>", "label=<key>=<value>")`),
			flags.Bool(&force, "force,f", "Do not ask"),
		},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			if !force {
				if yes, err := p.Confirm("WARNING! This will remove all custom networks not used by at least one " +
					"container or service."); !yes {
					return err
				}
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			report, err := node.NetworksPrune(c.Context, filter.Value())
			if err != nil {
				return err
			}
			if len(report.NetworksDeleted) > 0 {
				fmt.Fprintln(p.Out, "Deleted Networks:")
				for _, name := range report.NetworksDeleted {
					fmt.Fprintln(p.Out, name)
				}
			}
			return nil
		},
	}
}
