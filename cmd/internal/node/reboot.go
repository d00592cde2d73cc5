package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// rebooting is one run of `node reboot`.
type rebooting struct {
	*command.Program
	swarm *client.Client

	all, force        bool
	key, dataDir, run string
	ignore            opts.ListOpts
	timeout           time.Duration

	// unhealthy has the names of the services that were not healthy when the reboots began.
	unhealthy []string
}

func rebootCommand(p *command.Program) *cli.Command {
	r := rebooting{Program: p, ignore: opts.NewListOpts(nil), timeout: 30 * time.Minute}
	return &cli.Command{
		Name: "reboot", Usage: "Reboot machines over ssh, one at a time",
		ArgsUsage: "[NODE|ssh://USER@HOST[:PORT]...]",
		Description: "It moves the tasks that can move, reboots the machine with sudo, and waits until the managers " +
			"and services are healthy\nagain before it goes on. If interrupted, run the same command again.",
		Flags: []cli.Flag{
			flags.Bool(&r.all, "all,a", "Reboot all machines; arguments only add their ssh addresses"),
			flags.String(&r.dataDir, "data-dir",
				"Data directory on the machines (default: the directory of the node that starts at boot)"),
			flags.Bool(&r.force, "force,f", "Do not ask if the swarm has too few managers, or unhealthy services"),
			enroll.KeyFlag(&r.key),
			flags.List(&r.ignore, "ignore", "Do not wait for this service to be healthy"),
			flags.String(&r.run, "run", "Shell command to run as root before each reboot, such as for updates"),
			flags.Duration(&r.timeout, "timeout", "How long to wait for each step"),
		},
		Action: func(c *cli.Context) error {
			p.PaceLogins() // before the login that reaches a manager
			return p.OnNode(0, r.act)(c)
		},
	}
}

func (r *rebooting) act(c *cli.Context, node *client.Client) error {
	if !r.all && c.NArg() == 0 {
		return command.UsageError(c.Command.HelpName, "name the nodes to reboot, or add --all")
	}
	r.swarm = node

	err := r.rebootAll(c.Context, c.Args().Slice())
	if c.Context.Err() != nil {
		return errors.Join(errors.New("interrupted: run the same command again to continue"), stillDrained(err))
	}
	return err
}

func (r *rebooting) rebootAll(ctx context.Context, args []string) error {
	if _, err := api.New(r.swarm).Level(ctx); err != nil { // a swarm that is too old would stop tasks with data
		return err
	}

	nodes, err := r.swarm.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return err
	}
	machines, err := r.visitMachines(ctx, nodes, args)
	if err != nil {
		return err
	}
	if err := r.begin(ctx, nodes, machines); err != nil {
		return err
	}

	for _, m := range machines {
		if err := r.rebootOne(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
	}

	for _, m := range machines {
		err := r.change(ctx, m.id, func(spec *swarm.NodeSpec) { delete(spec.Labels, state.LabelReboot) })
		if err != nil {
			return err
		}
	}
	return nil
}

// rebootOne returns when a machine has been rebooted, and the swarm has recovered from that.
func (r *rebooting) rebootOne(ctx context.Context, m *machine) error {
	if m.isDone {
		r.say(m, "it has been rebooted already")
		if err := r.awaitBoot(ctx, m); err != nil {
			return err
		}
		return r.awaitHealth(ctx, m, steadyTime)
	}

	if err := r.awaitHealth(ctx, m, 0); err != nil {
		return err
	}
	if err := r.evacuate(ctx, m); err != nil {
		return err
	}

	r.say(m, "rebooting")
	began := time.Now()
	if err := r.requestReboot(ctx, m); err != nil {
		return err
	}
	if err := r.awaitBoot(ctx, m); err != nil {
		return err
	}
	if err := r.awaitHealth(ctx, m, steadyTime); err != nil {
		return err
	}

	fmt.Fprintf(r.Out, "%s has been rebooted, and all is healthy again after %s.\n", m.name,
		time.Since(began).Round(time.Second))
	return nil
}

// requestReboot asks a machine to reboot, and asks again while a program there blocks that.
func (r *rebooting) requestReboot(ctx context.Context, m *machine) error {
	const remedy = "`systemd-inhibit --list` on the machine names it. Run this command again when it has ended"

	var failure error
	err := r.await(ctx, m, 0, remedy, func(context.Context) string {
		var result enroll.Result
		result, failure = r.visit(ctx, m, enroll.Maintenance{Reboot: true, Boot: m.boot})
		if result.Inhibited {
			return "a program that blocks the reboot"
		}
		return ""
	})
	return cmp.Or(err, failure)
}

// evacuate moves what can leave a machine, and runs the user's command there. The drain ends before the reboot, so that
// the tasks that stay come back with the machine, even if this command is gone by then.
func (r *rebooting) evacuate(ctx context.Context, m *machine) (err error) {
	defer func() {
		if failed := r.change(context.WithoutCancel(ctx), m.id, endDrain); failed != nil {
			err = errors.Join(err, &drainedError{m.name, failed})
		}
	}()

	r.sayLosses(ctx, m)
	if err := r.change(ctx, m.id, beginDrain); err != nil {
		return err
	}
	if err := r.awaitMoves(ctx, m); err != nil {
		return err
	}

	if r.run != "" {
		r.say(m, "running: %s", r.run)
		if _, err := r.visit(ctx, m, enroll.Maintenance{Run: r.run}); err != nil {
			return fmt.Errorf("it was not rebooted: %w", err)
		}
	}
	return r.awaitHealth(ctx, m, 0)
}

// sayLosses names the services that lose tasks during a machine's reboot, if the manager can be asked.
func (r *rebooting) sayLosses(ctx context.Context, m *machine) {
	services, _ := r.swarm.ServiceList(ctx, swarm.ServiceListOptions{Status: true})
	pinned, _, _ := tasksOn(ctx, r.swarm, m.id)
	for _, loss := range describeLosses(services, pinned) {
		r.say(m, "%s while it reboots", loss)
	}
}

func (r *rebooting) say(m *machine, format string, args ...any) {
	fmt.Fprintf(r.Err, "%s: %s\n", m.name, output.Printable(fmt.Sprintf(format, args...)))
}

// drainedError says that a node could not be given its availability back.
type drainedError struct {
	name  string
	cause error
}

func (e *drainedError) Error() string {
	return fmt.Sprintf("%s is still drained (%v): run this command again, or `meshswarm node update --availability "+
		"active %[1]s`", e.name, e.cause)
}

// stillDrained returns the drainedError in err, or nil.
func stillDrained(err error) error {
	if drained, ok := errors.AsType[*drainedError](err); ok {
		return drained
	}
	return nil
}
