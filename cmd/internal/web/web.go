// Package web has the commands that show the sites of a swarm, their certificates and their recorded requests.
package web

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

const siteTable = "table {{.URL}}\t{{.Service}}\t{{.Certificate}}\t{{.Expires}}\t{{.State}}\t{{.Problem}}"

// Command is `web`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "web", Usage: "Show the sites, their certificates and their failed requests",
		Subcommands: []*cli.Command{authorityCommand(p), listCommand(p), logsCommand(p), retryCommand(p)},
	}
}

func authorityCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "ca", Usage: "Print the certificate of the swarm's authority for sites",
		Description: "It signs the domains that end in .internal, .test, .localhost and .home.arpa, and is valid for " +
			"no others. Add it to the clients of such sites.",
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			authority, err := api.New(node).SiteAuthority(c.Context)
			fmt.Fprint(p.Out, authority.Cert)
			return err
		}),
	}
}

func retryCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "retry", Usage: "Retry a certificate request that the CA has refused", ArgsUsage: "HOST",
		Description: "The leader also retries automatically, at growing intervals. Let's Encrypt allows five " +
			"failures per domain and hour, so first fix what `meshswarm web ls` shows.",
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			if err := api.New(node).RetryCertificate(c.Context, c.Args().First()); err != nil {
				return err
			}
			fmt.Fprintln(p.Out, "The leader asks the CA again: `meshswarm web ls` shows the outcome.")
			return nil
		}),
	}
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "List the sites",
		Flags: []cli.Flag{
			flags.String(&list.Format, "format", command.FormatUsage),
			flags.Bool(&list.Quiet, "quiet,q", "Print only the routes"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			all, err := api.New(node).Sites(c.Context)
			if err != nil {
				return err
			}
			if list.Quiet {
				all = slices.DeleteFunc(all, func(s api.Site) bool { return s.ForTasks })
			}

			header := &siteRow{Header: formatter.SubHeaderContext{
				"ID": "ROUTE", "Route": "ROUTE", "URL": "URL", "Service": "SERVICE", "Target": "TARGET",
				"Certificate": "CERTIFICATE", "Expires": "EXPIRES", "State": "STATE", "Problem": "PROBLEM",
				"Addresses": "ADDRESSES", "MaxBody": "MAX BODY", "Rate": "RATE", "Guards": "GUARDS",
			}}
			table := siteTable
			if slices.ContainsFunc(all, func(s api.Site) bool { return s.Addresses != nil }) {
				table = strings.Replace(table, "{{.Problem}}", "{{.Addresses}}\t{{.Problem}}", 1)
			}
			if slices.ContainsFunc(all, func(s api.Site) bool { return s.MaxBody != 0 }) {
				table = strings.Replace(table, "{{.Service}}", "{{.Service}}\t{{.MaxBody}}", 1)
			}
			if slices.ContainsFunc(all, func(s api.Site) bool { return s.Rate != "" }) {
				table = strings.Replace(table, "{{.Certificate}}", "{{.Rate}}\t{{.Certificate}}", 1)
			}
			if slices.ContainsFunc(all, func(s api.Site) bool { return s.Guards != nil }) {
				table += "\t{{.Guards}}"
			}
			return output.Table(list.Formatter(p, table, ""), header, all,
				func(s api.Site) formatter.SubContext { return &siteRow{s: s, all: all} })
		}),
	}
}

// siteRow has the columns of web ls; its methods are the fields of --format.
type siteRow struct {
	formatter.HeaderContext
	s   api.Site
	all []api.Site // in the order of their routes
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *siteRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *siteRow) ID() string      { return r.s.Route }
func (r *siteRow) Route() string   { return r.s.Route }
func (r *siteRow) Service() string { return r.s.Service }

// URL is the site's address. A certificate for tasks has only its domain.
func (r *siteRow) URL() string {
	if r.s.ForTasks {
		return r.s.Host + " (for tasks)"
	}
	return r.s.URL
}

// State is the site's state, or "blocked" for a ready site that answers with a fixed status.
func (r *siteRow) State() string {
	if r.s.Status != 0 && r.s.State == api.SiteReady {
		return fmt.Sprintf("blocked (%d)", r.s.Status)
	}
	return r.s.State
}

// Addresses are the addresses in the DNS records that the swarm keeps for the host.
func (r *siteRow) Addresses() string { return health.OneLine(strings.Join(r.s.Addresses, ",")) }

// Target is the port of the tasks, the host of a redirect, or a fixed status.
func (r *siteRow) Target() string {
	if r.s.ForTasks {
		return ""
	}
	if r.s.Status != 0 {
		return fmt.Sprint("status ", r.s.Status)
	}
	return cmp.Or(r.s.Redirect, fmt.Sprint(r.s.Port))
}

// MaxBody is the limit on the body of a request.
func (r *siteRow) MaxBody() string {
	if r.s.MaxBody == 0 {
		return ""
	}
	return units.BytesSize(float64(r.s.MaxBody))
}

// Rate is the limit for each client. A limit that comes from a site above names that site.
func (r *siteRow) Rate() string {
	if r.s.Rate != "" || r.s.Port == 0 {
		return r.s.Rate
	}
	for _, above := range slices.Backward(r.all) {
		if above.Rate != "" && strings.HasPrefix(r.s.Route, above.Route+"/") {
			return above.Rate + " (" + above.Route + ")"
		}
	}
	return ""
}

// Guards are the options allow, auth and auth-url that apply. One that comes from a site above names that site. It
// also has the option public, and the clients to which a private domain limits the site.
func (r *siteRow) Guards() string {
	var all []string
	for _, option := range slices.Sorted(maps.Keys(r.s.Guards)) {
		switch from := r.s.Guards[option]; {
		case option == "private", option == "local":
			option += " clients only"
		case from != r.s.Route:
			option += " (" + from + ")"
		}
		all = append(all, option)
	}
	return health.OneLine(strings.Join(all, ", "))
}

func (r *siteRow) Certificate() string {
	switch r.s.Source {
	case state.SourceSwarm:
		return "swarm"
	case state.SourceSecret:
		return health.OneLine(r.s.Issuer) + " (secret)"
	}
	if r.s.Wildcard != "" {
		return health.OneLine(r.s.Issuer + " (wildcard)")
	}
	return health.OneLine(r.s.Issuer)
}

func (r *siteRow) Expires() string {
	if r.s.Expires.IsZero() {
		return ""
	}
	return r.s.Expires.Local().Format(time.DateOnly)
}

func (r *siteRow) Problem() string {
	var all []string
	if len(r.s.ClosedOn) > 0 {
		all = append(all, "its port is closed on "+strings.Join(r.s.ClosedOn, ", "))
	}
	if r.s.AuthProblem != "" {
		all = append(all, r.s.AuthProblem)
	}
	if r.s.OpenProblem != "" {
		all = append(all, "it "+r.s.OpenProblem)
	}
	if r.s.TaskProblem != "" {
		all = append(all, r.s.TaskProblem)
	}
	if r.s.Problem != "" {
		all = append(all, r.s.Problem)
	}
	if r.s.DNSProblem != "" {
		all = append(all, "DNS: "+r.s.DNSProblem)
	}
	return health.OneLine(strings.Join(all, "; "))
}
