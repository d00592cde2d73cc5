package network

import (
	"fmt"
	"net/netip"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// connectOptions are the values of the flags of network connect.
type connectOptions struct {
	ip, ip6                             string
	links, aliases, linkLocal, settings opts.ListOpts
	priority                            int64
}

func connectCommand(p *command.Program) *cli.Command {
	o := connectOptions{
		links: opts.NewListOpts(opts.ValidateLink), aliases: opts.NewListOpts(nil), linkLocal: opts.NewListOpts(nil),
		settings: opts.NewListOpts(nil),
	}
	return &cli.Command{
		Name: "connect", Usage: "Connect a container to a network", ArgsUsage: "NETWORK CONTAINER",
		Description: "The container and the network are those of this node's engine. A container can join the " +
			"swarm's networks only while it does not run.",
		Flags: []cli.Flag{
			flags.List(&o.aliases, "alias", "Add network-scoped alias for the container"),
			flags.List(&o.settings, "driver-opt", "Driver options for the network"),
			flags.Int(&o.priority, "gw-priority",
				"The network with the highest gives the container its default gateway"),
			flags.String(&o.ip, "ip", "IPv4 address (e.g., 172.30.100.104)"),
			flags.String(&o.ip6, "ip6", "IPv6 address (e.g., 2001:db8::33)"),
			flags.List(&o.links, "link", "Add link to another container"),
			flags.List(&o.linkLocal, "link-local-ip", "Add a link-local address for the container"),
		},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 2); err != nil {
				return err
			}
			endpoint, err := o.endpoint()
			if err != nil {
				return err
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			return node.NetworkConnect(c.Context, c.Args().Get(0), c.Args().Get(1), endpoint)
		},
	}
}

func (o *connectOptions) endpoint() (*network.EndpointSettings, error) {
	for _, addr := range append([]string{o.ip, o.ip6}, o.linkLocal.GetSlice()...) {
		if _, err := netip.ParseAddr(addr); addr != "" && err != nil {
			return nil, fmt.Errorf("invalid address %q", addr)
		}
	}
	return &network.EndpointSettings{
		IPAMConfig: &network.EndpointIPAMConfig{
			IPv4Address:  o.ip,
			IPv6Address:  o.ip6,
			LinkLocalIPs: o.linkLocal.GetSlice(),
		},
		Links: o.links.GetSlice(), Aliases: o.aliases.GetSlice(),
		DriverOpts: opts.ConvertKVStringsToMap(o.settings.GetSlice()), GwPriority: int(o.priority),
	}, nil
}

func disconnectCommand(p *command.Program) *cli.Command {
	var force bool
	return &cli.Command{
		Name: "disconnect", Usage: "Disconnect a container from a network", ArgsUsage: "NETWORK CONTAINER",
		Flags: []cli.Flag{flags.Bool(&force, "force,f", "Force the container to disconnect from a network")},
		Action: p.OnNode(2, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 2); err != nil {
				return err
			}
			return node.NetworkDisconnect(c.Context, c.Args().Get(0), c.Args().Get(1), force)
		}),
	}
}
