package command

import (
	"encoding/json"
	"fmt"
	"runtime"

	"github.com/docker/cli/templates"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

// Version is the version of this binary. Package main sets it before it runs a command.
var Version string

// versionInfo is the output of version; its fields are those of --format.
type versionInfo struct {
	Version, GoVersion, Os, Arch string
	// Node is the version of the node that answers, "" if there is none.
	Node, APIVersion string
	// Level and Handover tell a node whether this binary can take over from it in an upgrade (agent/node/binary).
	Level, Handover int
}

// VersionCommand is `version`. handover is the version of the protocol between a node's parent and its agent.
func (p *Program) VersionCommand(handover int) *cli.Command {
	var format string
	return &cli.Command{
		Name: "version", Usage: "Show the version of this binary and of the node",
		Flags: []cli.Flag{flags.String(&format, "format,f", InspectUsage)},
		Action: func(c *cli.Context) error {
			if err := NoArgs(c); err != nil {
				return err
			}
			v := versionInfo{
				Version:   Version,
				GoVersion: runtime.Version(),
				Os:        runtime.GOOS,
				Arch:      runtime.GOARCH,
				Level:     state.Level,
				Handover:  handover,
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			switch server, err := node.ServerVersion(c.Context); {
			case err == nil:
				v.Node, v.APIVersion = server.Version, server.APIVersion
				// The top-level version is the engine's, because clients expect that. The node's own is a component.
				for _, c := range server.Components {
					if c.Name == "meshswarm" {
						v.Node = c.Version
					}
				}
			case !client.IsErrConnectionFailed(err):
				return err
			}
			return p.printVersion(v, format)
		},
	}
}

func (p *Program) printVersion(v versionInfo, format string) error {
	switch format {
	case "json":
		return json.NewEncoder(p.Out).Encode(v)
	case "":
		fmt.Fprintf(p.Out, "meshswarm %s (%s, %s/%s)\n", v.Version, v.GoVersion, v.Os, v.Arch)
		if v.Node != "" {
			fmt.Fprintf(p.Out, "node      %s (Engine API %s) at %s\n", v.Node, v.APIVersion, p.Address())
		}
		return nil
	}
	tmpl, err := templates.Parse(format)
	if err != nil {
		return &StatusError{64, fmt.Errorf("template parsing error: %w", err)}
	}
	if err := tmpl.Execute(p.Out, v); err != nil {
		return &StatusError{64, fmt.Errorf("template parsing error: %w", err)}
	}
	fmt.Fprintln(p.Out)
	return nil
}
