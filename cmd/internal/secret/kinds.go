package secret

import (
	"context"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

// Secrets and Configs are nearly the same in Docker's API, but have different types throughout.
var Secrets = Kind{
	Name: "secret", limit: 2 * state.MaxSecret, driver: true,
	table:  "table {{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
	pretty: contentPretty + "\nDriver:            {{with .Spec.Driver}}{{.Name}}{{end}}" + contentTimes,
	List: func(ctx context.Context, node *client.Client, f filters.Args) ([]swarm.Secret, error) {
		return node.SecretList(ctx, swarm.SecretListOptions{Filters: f})
	},
	inspect: func(ctx context.Context, node *client.Client, name string) (any, []byte, error) {
		return node.SecretInspectWithRaw(ctx, name)
	},
	Create: func(ctx context.Context, node *client.Client, c swarm.SecretSpec) (string, error) {
		made, err := node.SecretCreate(ctx, c)
		return made.ID, err
	},
	Remove: func(ctx context.Context, node *client.Client, name string) error { return node.SecretRemove(ctx, name) },
}

// Configs is the Kind of configs.
var Configs = Kind{
	Name: "config", limit: 2 * state.MaxConfig, seeAlso: " (to print Compose files, use `stack config`)",
	table:  "table {{.ID}}\t{{.Name}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
	pretty: contentPretty + contentTimes + "\nData:\n{{printf \"%s\" .Spec.Data}}",
	List: func(ctx context.Context, node *client.Client, f filters.Args) ([]swarm.Secret, error) {
		configs, err := node.ConfigList(ctx, swarm.ConfigListOptions{Filters: f})
		out := make([]swarm.Secret, len(configs))
		for i, c := range configs {
			out[i] = swarm.Secret{
				ID:   c.ID,
				Meta: c.Meta,
				Spec: swarm.SecretSpec{
					Annotations: c.Spec.Annotations,
					Data:        c.Spec.Data,
					Templating:  c.Spec.Templating,
				},
			}
		}
		return out, err
	},
	inspect: func(ctx context.Context, node *client.Client, name string) (any, []byte, error) {
		return node.ConfigInspectWithRaw(ctx, name)
	},
	Create: func(ctx context.Context, node *client.Client, c swarm.SecretSpec) (string, error) {
		made, err := node.ConfigCreate(ctx, ConfigSpec(c))
		return made.ID, err
	},
	Remove: func(ctx context.Context, node *client.Client, name string) error { return node.ConfigRemove(ctx, name) },
}

// ConfigSpec converts the spec of a secret into that of a config.
func ConfigSpec(s swarm.SecretSpec) swarm.ConfigSpec {
	return swarm.ConfigSpec{Annotations: s.Annotations, Data: s.Data, Templating: s.Templating}
}

const (
	contentPretty = `ID:                {{.ID}}
Name:              {{.Spec.Name}}
{{- with .Spec.Labels}}
Labels:
{{- range $k, $v := .}}
 - {{$k}}{{if $v}}={{$v}}{{end}}
{{- end}}{{end}}`
	contentTimes = `
Created at:        {{.CreatedAt}}
Updated at:        {{.UpdatedAt}}`
)
