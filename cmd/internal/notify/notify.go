// Package notify has the commands for the webhooks that get a swarm's notifications.
package notify

import (
	"fmt"
	"io"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/state"
)

const webhookTable = "table {{.Name}}\t{{.Type}}\t{{.Sends}}\t{{.Created}}\t{{.Status}}"

// Command is `notify`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "notify", Usage: "Send the swarm's problems to webhooks",
		Subcommands: []*cli.Command{addCommand(p), listCommand(p), removeCommand(p), testCommand(p)},
	}
}

func addCommand(p *command.Program) *cli.Command {
	spec := api.WebhookSpec{Type: state.WebhookJSON, Grace: state.DefaultGrace}
	return &cli.Command{
		Name: "add", Usage: "Add a webhook, whose address is read from the standard input", ArgsUsage: "NAME -",
		Description: "The webhook is notified when an error or warning of `meshswarm status` begins, and when it is " +
			"resolved. Its address is kept like a secret, and cannot be read back.",
		Flags: []cli.Flag{
			flags.Duration(&spec.Grace, "grace",
				"How long a problem must last, or stay resolved, before a notification is sent"),
			flags.Duration(&spec.Ping, "ping",
				"Send a heartbeat at this interval instead of problems, for a monitor that alerts when it stops"),
			flags.String(&spec.Type, "type", `Format of the messages ("json", "slack", "discord", "ntfy")`),
		},
		Action: p.OnNodeExactly(2, func(c *cli.Context, node *client.Client) error {
			if c.Args().Get(1) != "-" {
				return command.UsageError(c.Command.HelpName, "write - after the name, and give the address on the "+
					"standard input: other users can read a command line")
			}
			if spec.Ping != 0 && !c.IsSet("grace") {
				spec.Grace = 0
			}
			if output.IsTerminal(p.In) {
				fmt.Fprintln(p.Err, "Paste the webhook's address, then press Enter and Ctrl-D.")
			}
			address, err := io.ReadAll(io.LimitReader(p.In, 4*state.MaxWebhookURL))
			if err == nil {
				address, err = textfile.Decode(address)
			}
			if err != nil {
				return fmt.Errorf("read the address: %w", err)
			}
			spec.Name = c.Args().First()
			spec.URL = strings.TrimSpace(string(address))
			if err := spec.Webhook().Check(); err != nil {
				return err
			}
			if _, err := api.New(node).CreateWebhook(c.Context, spec); err != nil {
				return err
			}
			fmt.Fprintln(p.Out, spec.Name)
			return nil
		}),
	}
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "List the webhooks",
		Flags: []cli.Flag{
			flags.String(&list.Format, "format", command.FormatUsage),
			flags.Bool(&list.Quiet, "quiet,q", "Print only the names"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			all, err := api.New(node).Webhooks(c.Context)
			if err != nil {
				return err
			}
			header := &webhookRow{Header: formatter.SubHeaderContext{
				"ID": formatter.NameHeader, "Name": formatter.NameHeader, "Type": "TYPE", "Sends": "SENDS",
				"Created": "CREATED", "Status": formatter.StatusHeader,
			}}
			return output.Table(list.Formatter(p, webhookTable, ""), header, all,
				func(w api.Webhook) formatter.SubContext { return &webhookRow{w: w} })
		}),
	}
}

// webhookRow has the columns of notify ls; its methods are the fields of --format.
type webhookRow struct {
	formatter.HeaderContext
	w api.Webhook
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *webhookRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *webhookRow) ID() string      { return r.w.Name }
func (r *webhookRow) Name() string    { return r.w.Name }
func (r *webhookRow) Type() string    { return r.w.Type }
func (r *webhookRow) Created() string { return output.Ago(r.w.Created) }

func (r *webhookRow) Sends() string {
	if r.w.Ping > 0 {
		return fmt.Sprint("a ping every ", r.w.Ping)
	}
	return fmt.Sprint("problems after ", r.w.Grace)
}

func (r *webhookRow) Status() string {
	switch {
	case r.w.Failure != "":
		return "failing: " + r.w.Failure
	case r.w.Problems > 0:
		return fmt.Sprintf("ok, %d reported", r.w.Problems)
	}
	return "ok"
}

func removeCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Remove webhooks", ArgsUsage: "NAME [NAME...]",
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return p.ForEachName(c.Args().Slice(), func(name string) error {
				if err := state.CheckWebhookName(name); err != nil {
					return err
				}
				return api.New(node).RemoveWebhook(c.Context, name)
			})
		}),
	}
}

func testCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "test", Usage: "Send a test message to a webhook", ArgsUsage: "NAME",
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			name := c.Args().First()
			if err := state.CheckWebhookName(name); err != nil {
				return err
			}
			if err := api.New(node).TestWebhook(c.Context, name); err != nil {
				return err
			}
			fmt.Fprintf(p.Out, "Webhook %s has accepted the message.\n", name)
			return nil
		}),
	}
}
