package swarm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/usertime"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// verifyOptions are the flags of `backup --verify` and `--verify-every`.
type verifyOptions struct {
	now                                bool
	every, format, offSite, passphrase string
}

func (o verifyOptions) check(c *cli.Context) error {
	allowed := []string{"verify", "verify-every"}
	if o.now {
		allowed = append(allowed, "format")
	}
	if o.now && c.IsSet("outside") && !c.IsSet("verify-every") {
		allowed = append(allowed, "outside", "passphrase-file")
	}
	for _, name := range c.LocalFlagNames() {
		switch {
		case slices.Contains(allowed, name):
		case name == "format":
			return errors.New("--format needs --verify")
		case c.IsSet("verify-every"):
			return fmt.Errorf("--verify-every cannot be combined with --%s: run two commands", name)
		case name == "passphrase-file":
			return errors.New("--verify uses the swarm's own keys: to check yours, name both --outside and " +
				"--passphrase-file")
		default:
			return fmt.Errorf("--verify cannot be combined with --%s", name)
		}
	}
	if !slices.Contains([]string{"", "table", "json"}, o.format) {
		return fmt.Errorf(`--format %s: choose "table" or "json"`, o.format)
	}
	if c.NArg() > 0 {
		return errors.New("--verify checks the off-site backup of all volumes, and takes no argument")
	}
	return nil
}

// verifyBackups sets the schedule, rehearses a recovery, or does both.
func verifyBackups(c *cli.Context, p *command.Program, o verifyOptions) error {
	if err := o.check(c); err != nil {
		return err
	}
	if c.IsSet("verify-every") {
		if err := scheduleVerification(c.Context, p, o); err != nil || !o.now {
			return err
		}
	}
	rehearse := rehearseInSwarm
	if c.IsSet("outside") {
		rehearse = o.rehearseHere
	}
	report, err := rehearse(c.Context, p, func(text string) { fmt.Fprintln(p.Err, output.OneLine(text)) })
	if err != nil {
		return err
	}
	if o.format == "json" {
		err = json.NewEncoder(p.Out).Encode(report)
	} else {
		printRehearsal(p.Out, report)
	}
	if !report.Passed {
		return fmt.Errorf("the rehearsal has failed for %s%s", report.FirstFailed().Title(), report.OtherFailures())
	}
	return err
}

func scheduleVerification(ctx context.Context, p *command.Program, o verifyOptions) error {
	every, err := usertime.ParseAge(o.every)
	if err != nil || every < 0 {
		return fmt.Errorf("--verify-every %s: write a time such as 24h or 7d, or 0 to end the schedule", o.every)
	}
	node, err := p.Client()
	if err != nil {
		return err
	}
	v, err := api.New(node).ScheduleVerification(ctx, every)
	switch {
	case err != nil:
		return err
	case o.now: // the report is the output
	case every == 0:
		fmt.Fprintln(p.Out, "The swarm rehearses a recovery only on request.")
	default:
		fmt.Fprintf(p.Out, "The swarm rehearses a recovery every %s, next at %s. Each rehearsal downloads all "+
			"volumes.\n`meshswarm status` warns if one fails or is overdue.\n", o.every,
			v.Due.Local().Format("2006-01-02 15:04"))
	}
	return nil
}

func rehearseInSwarm(ctx context.Context, p *command.Program, progress func(string)) (api.Rehearsal, error) {
	node, err := p.Client()
	if err != nil {
		return api.Rehearsal{}, err
	}
	return api.New(node).VerifyBackups(ctx, progress)
}

// rehearseHere checks the backups with the user's two files, and asks no swarm.
func (o verifyOptions) rehearseHere(
	ctx context.Context, p *command.Program, progress func(string),
) (api.Rehearsal, error) {
	_, file, err := snapshot.ReadOffSite(o.offSite)
	if err != nil {
		return api.Rehearsal{}, err
	}
	secret, err := Passphrase(ctx, p, o.passphrase, false)
	if err != nil {
		return api.Rehearsal{}, err
	}
	rememberPassphrase(p, o.passphrase)
	return verify.Run(ctx, verify.Config{
		Store: file, Progress: progress,
		Gaps: func(v state.View) []state.BackupGap { return sched.VolumePlanner(v, time.Now()).BackupGaps() },
		Open: func(a *secrets.Archive) (io.Reader, error) { return a.Open(secret) },
	})
}

func printRehearsal(out io.Writer, r api.Rehearsal) {
	span := func(seconds float64) string {
		return time.Duration(seconds * float64(time.Second)).Round(time.Second).String()
	}
	var details []string
	table := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "PART\tRESULT\tDATA AGE\tSIZE\tTOOK")
	for _, p := range r.Parts {
		result, age := p.Result, "-"
		if p.Result == api.PartStarted {
			result += " on " + p.Node
		}
		if !p.Time.IsZero() {
			age = span(p.AgeSeconds)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", output.OneLine(cmp.Or(p.Name, p.Kind)), result, age,
			units.BytesSize(float64(p.Bytes)), span(p.Seconds))
		for _, failure := range p.Failures {
			details = append(details, "FAILED: "+p.Title()+": "+failure)
		}
		if p.Remedy != "" {
			details = append(details, "Remedy: "+p.Remedy)
		}
		if p.OnlyRead != "" {
			details = append(details, "Only read: "+p.Title()+": "+p.OnlyRead)
		}
		for _, note := range p.Notes {
			details = append(details, "Note: "+p.Title()+": "+note)
		}
	}
	table.Flush()
	fmt.Fprintln(out)
	for _, line := range details {
		fmt.Fprintln(out, output.OneLine(line))
	}
	printLeftOut(out, r.Gaps)
	if r.Passed {
		fmt.Fprintf(out, "The rehearsal of a recovery from %s has passed in %s.\n", r.Store, span(r.Seconds))
	}
}
