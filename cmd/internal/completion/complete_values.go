package completion

import (
	"context"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// fileNames is a candidate that stands for all file names: the shell completes those itself.
const fileNames = ":files"

// valuesOf lists the values of flags that accept only a few, by the flag's name. If a name has different values in
// different commands, the key is "COMMAND NAME".
var valuesOf = map[string][]string{
	"availability":            {"active", "pause", "drain"},
	"role":                    {"worker", "manager"},
	"mode":                    {"replicated", "global", "replicated-job", "global-job"},
	"endpoint-mode":           {"vip", "dnsrr"},
	"restart-condition":       {"any", "on-failure", "none"},
	"update-order":            {"stop-first", "start-first"},
	"rollback-order":          {"stop-first", "start-first"},
	"update-failure-action":   {"pause", "continue", "rollback"},
	"rollback-failure-action": {"pause", "continue"},
	"resolve-image":           {"always", "changed", "never"},
	"driver":                  {"overlay"},
	"template-driver":         {"golang"},
	"log-level":               {"debug", "info", "warn", "error"},
	"no-offload":              {"send", "receive", "tasks", "none"},
	"task-device":             {"tun", "veth"},
	"constraint": {"node.hostname==", "node.id==", "node.ip==", "node.labels.", "node.platform.arch==",
		"node.platform.os==", "node.role==manager", "node.role==worker", "engine.labels."},
	"placement-pref": {"spread=node.labels.", "spread=engine.labels."},
	"notify type":    {"json", "slack", "discord", "ntfy"},
	"format":         {"json", "table"},
	"network filter": {"driver=", "id=", "label=", "name=", "scope=", "type="},
	"node filter":    {"id=", "label=", "membership=", "name=", "node.label=", "role="},
	"ps filter":      {"desired-state=running", "desired-state=shutdown", "id=", "name=", "node="},
	"service filter": {"id=", "label=", "mode=", "name="},
	"filter":         {"id=", "label=", "name="},
}

// namesOf lists the flags whose values are names of objects in the swarm.
var namesOf = map[string]string{
	"network":     "NETWORK",
	"network-add": "NETWORK",
	"network-rm":  "NETWORK",
	"secret":      "secret",
	"secret-add":  "secret",
	"secret-rm":   "secret",
	"config":      "config",
	"config-add":  "config",
	"config-rm":   "config",
	"node":        "NODE",
}

// filesOf lists the flags whose values are files or directories, besides those with a name like "env-file".
var filesOf = []string{
	"acme-ca", "api-certs", "ca-cert", "ca-key", "cidfile", "data-dir", "dir", "host", "output", "socket",
}

// flagValues returns the possible values of a flag.
func flagValues(ctx context.Context, p *command.Program, t *cursor) []candidate {
	name := t.flag.Names()[0]
	group, last := "", ""
	if len(t.path) > 0 {
		group, last = t.path[0], t.path[len(t.path)-1]
	}
	for _, key := range []string{last + " " + name, group + " " + name, strings.TrimSuffix(name, "-add")} {
		if values, ok := valuesOf[key]; ok {
			return wordCandidates(values)
		}
	}
	if what, ok := namesOf[name]; ok {
		return names(ctx, p, what)
	}
	if strings.HasSuffix(name, "-file") || slices.Contains(filesOf, name) {
		return []candidate{{fileNames, ""}}
	}
	return nil
}

// arguments returns the candidates for the next argument in the command's usage text. For "SERVICE [SERVICE...]" they
// are always the names of services.
func arguments(ctx context.Context, p *command.Program, t *cursor) []candidate {
	if t.command.ArgsUsage == "" {
		return nil
	}
	usage := strings.Fields(t.command.ArgsUsage)
	at := min(len(t.args), len(usage)-1)
	word := strings.Trim(usage[at], "[].")
	if len(t.args) >= len(usage) && !strings.Contains(usage[at], "...") {
		return nil
	}
	var all []candidate
	for kind := range strings.SplitSeq(word, "|") {
		kind, suffix, more := strings.Cut(kind, "=")
		if kind == "NAME" && t.command.Name != "create" { // of a secret, a config or a webhook
			kind = t.path[0]
		}
		switch {
		case kind == "FILE":
			all = append(all, candidate{fileNames, ""})
		case isKeyword(kind):
			all = append(all, candidate{word: kind})
		case !slices.Contains([]string{"create", "add", "deploy"}, t.command.Name):
			for _, o := range names(ctx, p, kind) {
				if more && suffix != "" {
					o.word += "="
				}
				all = append(all, o)
			}
		}
	}
	return all
}

// isKeyword reports whether a kind of argument is typed as it stands, such as "worker", and is no placeholder.
func isKeyword(kind string) bool {
	switch kind {
	case "secret", "config", "notify", "-":
		return false
	}
	return strings.ToLower(kind) == kind
}

// names requests the names of all objects of a kind from the node. If the node does not answer, there are none.
func names(ctx context.Context, p *command.Program, kind string) (all []candidate) {
	node, err := p.Client()
	if err != nil {
		return nil
	}
	defer func() { _ = node.Close() }()

	limit := Timeout
	if strings.HasPrefix(p.Address(), "ssh://") {
		limit += loginTime
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	list, ok := map[string]func(context.Context, *client.Client) ([]candidate, error){
		"SERVICE": serviceNames, "NODE": nodeNames, "NETWORK": networkNames, "VOLUME": volumeNames, "STACK": stackNames,
		"secret": secretNames, "config": configNames, "notify": webhookNames, "HOST": hostNames,
		"SITE": hostNames,
	}[kind]
	if !ok {
		return nil
	}
	if all, err = list(ctx, node); err != nil {
		return nil
	}
	slices.SortFunc(all, func(a, b candidate) int { return strings.Compare(a.word, b.word) })
	return slices.Compact(all)
}

func hostNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := api.New(node).Sites(ctx)
	for _, s := range list {
		all = append(all, candidate{word: s.Host})
	}
	return all, err
}

func serviceNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	for _, s := range list {
		all = append(all, candidate{s.Spec.Name,
			strings.SplitN(pointer.Value(s.Spec.TaskTemplate.ContainerSpec).Image, "@", 2)[0]})
	}
	return all, err
}

func nodeNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := node.NodeList(ctx, swarm.NodeListOptions{})
	for _, n := range list {
		all = append(all, candidate{n.Description.Hostname, string(n.Spec.Role) + ", " + string(n.Status.State)})
	}
	return all, err
}

func networkNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := node.NetworkList(ctx, network.ListOptions{Filters: filters.NewArgs(filters.Arg("scope", "swarm"))})
	for _, n := range list {
		all = append(all, candidate{n.Name, n.Driver})
	}
	return all, err
}

func volumeNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := api.New(node).Volumes(ctx, filters.Args{})
	for _, v := range list.Volumes {
		all = append(all, candidate{v.Name, v.Driver})
	}
	return all, err
}

func stackNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	for _, s := range list {
		if name := s.Spec.Labels[compose.LabelStack]; name != "" {
			all = append(all, candidate{word: name})
		}
	}
	return all, err
}

func webhookNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := api.New(node).Webhooks(ctx)
	for _, w := range list {
		all = append(all, candidate{w.Name, w.Type})
	}
	return all, err
}

func secretNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := node.SecretList(ctx, swarm.SecretListOptions{})
	for _, s := range list {
		all = append(all, candidate{word: s.Spec.Name})
	}
	return all, err
}

func configNames(ctx context.Context, node *client.Client) (all []candidate, err error) {
	list, err := node.ConfigList(ctx, swarm.ConfigListOptions{})
	for _, s := range list {
		all = append(all, candidate{word: s.Spec.Name})
	}
	return all, err
}

func wordCandidates(values []string) (all []candidate) {
	for _, v := range values {
		all = append(all, candidate{word: v})
	}
	return all
}
