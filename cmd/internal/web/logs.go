package web

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/logview"
)

// logsOptions are the flags of `web logs`.
type logsOptions struct {
	logview.Filter
	status, format string
}

func logsCommand(p *command.Program) *cli.Command {
	var o logsOptions
	return &cli.Command{
		Name: "logs", Usage: "Show the failed requests of sites, from all nodes", ArgsUsage: "[SITE|SERVICE|STACK]",
		Description: "Nodes record each response with a status of 500 or more, and every request of a site with the " +
			"option log. SITE is HOST[/PATH], as in `meshswarm web ls --quiet`. Without a name, the command shows " +
			"all sites. Times are local.",
		Flags: append(o.Flags(),
			flags.String(&o.format, "format", `Print each request as a line of JSON ("json")`),
			flags.String(&o.status, "status", `Print only the requests with a status ("502") or a class ("5xx")`)),
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			if err := command.MaxArgs(c, 1); err != nil {
				return err
			}
			return o.run(c, p, node)
		}),
	}
}

func (o *logsOptions) run(c *cli.Context, p *command.Program, node *client.Client) error {
	q, err := o.Query(time.Now())
	if err != nil {
		return err
	}
	if err := logs.CheckStatus(o.status); err != nil {
		return fmt.Errorf("invalid value for --status: %w", err)
	}
	format, known := map[string]func([]byte, logs.Line) []byte{"": appendText, "json": appendJSON}[o.format]
	if !known {
		return fmt.Errorf(`invalid value for --format: write "json", not %q`, o.format)
	}
	subject, err := findSubject(c.Context, p, node, c.Args().First())
	if err != nil {
		return err
	}
	q.Kind, q.Status = logs.Requests, o.status
	q.Stack, q.Service, q.Site = subject.Stack, subject.Service, subject.Site
	printed := false
	printer := logview.Printer{Out: p.Out, Err: p.Err, Format: func(to []byte, l logs.Line) []byte {
		printed = true
		return format(to, l)
	}}
	printer.PassOver = func() { p.PassOverManager(node) }
	if err := printer.Print(c.Context, api.New(node), q); err != nil {
		return err
	}
	if !printed && !q.Follow && o.format == "" {
		fmt.Fprintln(p.Err, "No recorded request matches. Without the option log, a site records only failed requests.")
	}
	return nil
}

// appendText appends a request as text. It applies OneLine, because a node may have sent anything as the record.
func appendText(to []byte, l logs.Line) []byte {
	text := fmt.Sprintf("%s@%s | %s", l.Source.Service, l.Source.Node, l.Text)
	return fmt.Appendf(to, "%s %s\n", l.Time.Local().Format(time.DateTime), health.OneLine(text))
}

// requestJSON is a line of --format json.
type requestJSON struct {
	Time                       time.Time
	Node, Stack, Service, Site string
	Status                     int
	Method, Host, Path         string
	Duration                   float64 // in seconds
	Task, Reason               string
	Port                       uint16 `json:",omitempty"`
	Client                     string `json:",omitempty"`
	Bytes                      *int64 `json:",omitempty"`
}

func appendJSON(to []byte, l logs.Line) []byte {
	r, _ := logs.ParseRequest(l.Text) // a damaged record keeps its time and source
	line := requestJSON{
		Time: l.Time.UTC(), Node: l.Source.Node, Stack: l.Source.Stack, Service: l.Source.Service, Site: l.Source.Site,
		Status: r.Status, Method: r.Method, Host: r.Host, Path: r.Path, Duration: r.Duration.Seconds(), Task: r.Task,
		Reason: r.Reason, Port: r.Port, Client: r.Client,
	}
	if r.Client != "" {
		line.Bytes = &r.Bytes
	}
	text, _ := json.Marshal(line) // strings, numbers and a time in range
	return append(append(to, text...), '\n')
}
