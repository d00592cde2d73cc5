package node

import (
	"context"
	"errors"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

func inspectCommand(p *command.Program) *cli.Command {
	var format string
	var pretty bool
	return &cli.Command{
		Name: "inspect", Usage: "Show the details of nodes", ArgsUsage: "self|NODE [NODE...]",
		Flags: []cli.Flag{
			flags.String(&format, "format,f", command.InspectUsage),
			flags.Bool(&pretty, "pretty", "Print a summary instead of JSON"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if pretty && format != "" {
				return errors.New("--format is incompatible with human friendly format")
			}
			if pretty {
				format = nodePretty
			}
			return p.Inspect(c.Args().Slice(), format, pretty, func(name string) (any, []byte, error) {
				id, err := command.NodeID(c.Context, node, name)
				if err != nil {
					return nil, nil, err
				}
				n, raw, err := node.NodeInspectWithRaw(c.Context, id)
				if err != nil || !strings.Contains(format, ".Way") {
					return n, raw, err
				}
				out := nodeView{Node: n}
				if n.Status.State != swarm.NodeStateDown { // the attempt would take seconds
					paths, _ := pathsFrom(c.Context, node, n.ID) // the rest is worth showing without it
					out.Way = paths[n.ID]
				}
				return out, raw, nil
			})
		}),
	}
}

// nodeView is a node, with the path by which the answering node reaches it (see PathTo).
type nodeView struct {
	swarm.Node
	Way string
}

// Remedy says how a node that is down, drained or paused gets tasks again. `status` refers users to it.
func (v nodeView) Remedy() string {
	switch {
	case v.Status.State == swarm.NodeStateDown:
		return "start its machine, or run `meshswarm doctor` there"
	case health.CannotStart(&v.Node): // making it active would not help
		return ""
	case v.Spec.Availability == swarm.NodeAvailabilityDrain, v.Spec.Availability == swarm.NodeAvailabilityPause:
		return "to give it tasks again, run `meshswarm node update --availability active " + v.ID + "`"
	}
	return ""
}

const nodePretty = `ID:			{{.ID}}
{{- with .Spec.Name}}
Name:			{{.}}
{{- end}}
{{- with .Spec.Labels}}
Labels:
{{- range $k, $v := .}}
 - {{$k}}{{if $v}}={{$v}}{{end}}
{{- end}}{{end}}
Hostname:		{{.Description.Hostname}}
Joined at:		{{.CreatedAt}}
Status:
 State:			{{title (print .Status.State)}}
{{- with .Status.Message}}
 Message:		{{.}}
{{- end}}
 Availability:		{{title (print .Spec.Availability)}}
{{- with .Status.Addr}}
 Address:		{{.}}
{{- end}}
{{- with .Way}}
 Way:			{{.}}
{{- end}}
{{- with .Remedy}}
 Next step:		{{.}}
{{- end}}
{{- with .ManagerStatus}}
Manager Status:
 Address:		{{.Addr}}
 Raft Status:		{{title (print .Reachability)}}
 Leader:		{{if .Leader}}Yes{{else}}No{{end}}
{{- end}}
Platform:
 Operating System:	{{.Description.Platform.OS}}
 Architecture:		{{.Description.Platform.Architecture}}
Resources:
 CPUs:			{{cpus .Description.Resources.NanoCPUs}}
 Memory:		{{memory .Description.Resources.MemoryBytes}}
{{- with .Description.Resources.GenericResources}}
 Generic:		{{resources .}}
{{- end}}
{{- with plugins .Description.Engine.Plugins}}
Plugins:
{{- range $type, $names := .}}
 {{$type}}:		{{join $names ", "}}
{{- end}}{{end}}
Engine Version:		{{.Description.Engine.EngineVersion}}
{{- with runtime .Description}}
Runtime:		{{.}}
{{- end}}
{{- with .Description.Engine.Labels}}
Engine Labels:
{{- range $k, $v := .}}
 - {{$k}}{{if $v}}={{$v}}{{end}}
{{- end}}{{end}}
{{- with .Description.TLSInfo}}{{if .TrustRoot}}
TLS Info:
 TrustRoot:
{{.TrustRoot}}
 Issuer Subject:	{{base64 .CertIssuerSubject}}
 Issuer Public Key:	{{base64 .CertIssuerPublicKey}}
{{- end}}{{end}}
`

// pathsFrom returns, by node ID, how node reaches the node id, or all other nodes if id is empty.
func pathsFrom(ctx context.Context, node *client.Client, id string) (map[string]string, error) {
	peers, err := api.New(node).Peers(ctx, api.ProbeOptions{Node: id})
	if err != nil {
		return nil, err
	}
	paths := make(map[string]string, len(peers))
	for _, p := range peers {
		paths[p.ID] = PathTo(p)
	}
	return paths, nil
}

// PathTo says how a peer is reached: "direct", "through MANAGER", "none" or "down".
func PathTo(p api.PeerProbe) string {
	switch {
	case p.Err != "" && p.Down:
		return "down"
	case p.Err != "":
		return "none"
	case p.Relay != "":
		return "through " + p.Relay
	}
	return "direct"
}
