package service

import (
	"errors"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state/portrange"
)

func inspectCommand(p *command.Program) *cli.Command {
	var format string
	var pretty bool
	return &cli.Command{
		Name: "inspect", Usage: "Show the details of services",
		ArgsUsage: "SERVICE [SERVICE...]",
		Flags: []cli.Flag{
			flags.String(&format, "format,f", command.InspectUsage),
			flags.Bool(&pretty, "pretty", "Print a summary instead of JSON"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if pretty && format != "" {
				return errors.New("--format is incompatible with human friendly format")
			}
			if format == "" && !pretty {
				format = config.LoadDefaultConfigFile(p.Err).ServiceInspectFormat
			}
			if format == "pretty" {
				pretty = true
			}
			if pretty {
				format = servicePretty
			}
			if err := command.OmitReasons(node); err != nil {
				return err
			}
			return p.Inspect(c.Args().Slice(), format, pretty, func(typed string) (any, []byte, error) {
				name, err := NamesHere(p, node).Full(c.Context, typed)
				if err != nil {
					return nil, nil, err
				}

				s, raw, err := node.ServiceInspectWithRaw(c.Context, name,
					swarm.ServiceInspectOptions{InsertDefaults: true})
				if err != nil || !pretty {
					return s, raw, suggestIfMissing(c.Context, node, name, err)
				}
				view := serviceView{Service: s, Ports: portrange.Fold(s.Endpoint.Ports)}
				for _, n := range s.Spec.TaskTemplate.Networks {
					name := n.Target
					if found, err := node.NetworkInspect(c.Context, name,
						network.InspectOptions{Scope: "swarm"}); err == nil {
						name = found.Name
					}
					view.Networks = append(view.Networks, name)
				}
				return view, raw, nil
			})
		}),
	}
}

// serviceView is the data of the --pretty template.
type serviceView struct {
	swarm.Service
	Ports    []portrange.Range
	Networks []string
}

// ModeName is the service's mode with a capital letter.
func (v serviceView) ModeName() string {
	row := Row{s: v.Service}
	return strings.ToUpper(row.Mode()[:1]) + row.Mode()[1:]
}

const servicePretty = `
ID:		{{.ID}}
Name:		{{.Spec.Name}}
{{- with .Spec.Labels}}
Labels:
{{- range $k, $v := .}}
 {{$k}}{{if $v}}={{$v}}{{end}}
{{- end}}{{end}}
Service Mode:	{{.ModeName}}
{{- with .Spec.Mode.Replicated}}{{with .Replicas}}
 Replicas:	{{.}}
{{- end}}{{end}}
{{- with .Spec.Mode.ReplicatedJob}}
{{- with .MaxConcurrent}}
 Max Concurrent: {{.}}
{{- end}}
{{- with .TotalCompletions}}
 Total Completions: {{.}}
{{- end}}{{end}}
{{- with .JobStatus}}
JobStatus:
 Iteration:	{{.JobIteration.Index}}
 Last execution: {{if .LastExecution.IsZero}}never{{else}}{{ago .LastExecution}}{{end}}
{{- end}}
{{- with .UpdateStatus}}{{if .State}}
UpdateStatus:
 State:		{{.State}}
{{- with .StartedAt}}
 Started:	{{ago .}}
{{- end}}
{{- with .CompletedAt}}
 Completed:	{{ago .}}
{{- end}}
 Message:	{{.Message}}
{{- end}}{{end}}
{{- with .Spec.TaskTemplate.Placement}}{{if or .Constraints .Preferences .MaxReplicas}}
Placement:
{{- with .Constraints}}
 Constraints:	{{.}}
{{- end}}
{{- with .Preferences}}
 Preferences:   {{range $i, $p := .}}{{if $i}}, {{end}}{{with $p.Spread}}spread={{.SpreadDescriptor}}{{end}}{{end}}
{{- end}}
{{- with .MaxReplicas}}
 Max Replicas Per Node:   {{.}}
{{- end}}{{end}}{{end}}
{{- with .Spec.UpdateConfig}}
UpdateConfig:
 Parallelism:	{{.Parallelism}}
{{- if .Delay}}
 Delay:		{{.Delay}}
{{- end}}
 On failure:	{{.FailureAction}}
{{- if .Monitor}}
 Monitoring Period: {{.Monitor}}
{{- end}}
 Max failure ratio: {{.MaxFailureRatio}}
 Update order:      {{or .Order "auto"}}
{{- end}}
{{- with .Spec.RollbackConfig}}
RollbackConfig:
 Parallelism:	{{.Parallelism}}
{{- if .Delay}}
 Delay:		{{.Delay}}
{{- end}}
 On failure:	{{.FailureAction}}
{{- if .Monitor}}
 Monitoring Period: {{.Monitor}}
{{- end}}
 Max failure ratio: {{.MaxFailureRatio}}
 Rollback order:    {{or .Order "auto"}}
{{- end}}
{{- with .Spec.TaskTemplate.RestartPolicy}}
RestartPolicy:
 Condition:	{{.Condition}}
{{- with .Delay}}
 Delay:		{{.}}
{{- end}}
{{- with value .MaxAttempts}}
 Max attempts:	{{.}}
{{- end}}
{{- with value .Window}}
 Window:	{{.}}
{{- end}}
{{- end}}
{{- with .Spec.TaskTemplate.ContainerSpec}}
ContainerSpec:
 Image:		{{.Image}}
{{- with .Command}}
 Entrypoint:	{{join . " "}}
{{- end}}
{{- with .Args}}
 Args:		{{join . " "}}
{{- end}}
{{- with .Env}}
 Env:		{{join . " "}}
{{- end}}
{{- with .Dir}}
 Dir:		{{.}}
{{- end}}
{{- if .Init}}
 Init:		{{value .Init}}
{{- end}}
{{- with .User}}
 User:		{{.}}
{{- end}}
{{- if or .CapabilityAdd .CapabilityDrop}}
Capabilities:
{{- with .CapabilityAdd}}
 Add: {{join . ", "}}
{{- end}}
{{- with .CapabilityDrop}}
 Drop: {{join . ", "}}
{{- end}}{{end}}
{{- with .Sysctls}}
SysCtls:
{{- range $k, $v := .}}
 {{$k}}{{if $v}}: {{$v}}{{end}}
{{- end}}{{end}}
{{- with .Ulimits}}
Ulimits:
{{- range .}}
 {{.Name}}: {{.Soft}}:{{.Hard}}
{{- end}}{{end}}
{{- with .Mounts}}
Mounts:
{{- range .}}
 Target:	{{.Target}}
  Source:	{{.Source}}
  ReadOnly:	{{.ReadOnly}}
  Type:		{{.Type}}
{{- end}}{{end}}
{{- with .Configs}}
Configs:
{{- range .}}
 Target:	{{with .File}}{{.Name}}{{end}}
  Source:	{{.ConfigName}}
{{- end}}{{end}}
{{- with .Secrets}}
Secrets:
{{- range .}}
 Target:	{{with .File}}{{.Name}}{{end}}
  Source:	{{.SecretName}}
{{- end}}{{end}}{{end}}
{{- with .Spec.TaskTemplate.LogDriver}}
Log Driver:
{{- with .Name}}
 Name:		{{.}}
{{- end}}
{{- with .Options}}
 LogOpts:
{{- range $k, $v := .}}
  {{$k}}{{if $v}}:       {{$v}}{{end}}
{{- end}}{{end}}{{end}}
{{- with .Spec.TaskTemplate.Resources}}
Resources:
{{- with .Reservations}}{{if or .NanoCPUs .MemoryBytes .GenericResources}}
 Reservations:
{{- if .NanoCPUs}}
  CPU:		{{cpus .NanoCPUs}}
{{- end}}
{{- if .MemoryBytes}}
  Memory:	{{memory .MemoryBytes}}
{{- end}}
{{- with .GenericResources}}
  Generic:	{{resources .}}
{{- end}}{{end}}{{end}}
{{- with .Limits}}{{if or .NanoCPUs .MemoryBytes .Pids}}
 Limits:
{{- if .NanoCPUs}}
  CPU:		{{cpus .NanoCPUs}}
{{- end}}
{{- if .MemoryBytes}}
  Memory:	{{memory .MemoryBytes}}
{{- end}}
{{- with .Pids}}
  PIDs:		{{.}}
{{- end}}{{end}}{{end}}{{end}}
{{- with .Networks}}
Networks:	{{join . " "}}
{{- end}}
Endpoint Mode:	{{.Endpoint.Spec.Mode}}
{{- with .Ports}}
Ports:
{{- range .}}
 PublishedPort = {{.Published}}
  Protocol = {{.First.Protocol}}
  TargetPort = {{.Targets}}
  PublishMode = {{.First.PublishMode}}
{{- end}}{{end}}
{{- with .Sites}}
Sites:
{{- range .}}
 {{.}}
{{- end}}{{end}}
{{- with .Spec.TaskTemplate.ContainerSpec}}{{with .Healthcheck}}
Healthcheck:
  Interval = {{.Interval}}
  Retries = {{.Retries}}
  StartPeriod =	{{.StartPeriod}}
  Timeout =	{{.Timeout}}
{{- with .Test}}
  Tests:
{{- range .}}
	 Test = {{.}}
{{- end}}{{end}}{{end}}{{end}}
`
