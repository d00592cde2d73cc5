package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// snapshotTimeout limits the search for the snapshots that a rollback names.
const snapshotTimeout = 10 * time.Second

func rollbackCommand(p *command.Program) *cli.Command {
	var o Options
	var force bool
	return &cli.Command{
		Name: "rollback", Usage: "Roll a stack back to an earlier deploy", ArgsUsage: "STACK [DEPLOY]",
		Description: "Without a number from `stack history` it uses the last successful deploy before the newest " +
			"one.\n" +
			"It runs no hooks, takes no written data away, and weakens no protection. Its plan names what stays.",
		Flags: []cli.Flag{
			flags.Bool(&o.Detach, "detach,d", "Do not wait until the tasks run"),
			flags.Bool(&o.DryRun, "dry-run", "Show what would be created, changed and removed, and change nothing"),
			flags.Bool(&force, "force,f", "Do not ask if a protection is lost, or an image seems to be gone"),
			flags.Bool(&o.Quiet, "quiet,q", "Print no progress"),
			flags.Bool(&o.auth, "with-registry-auth", "Give the nodes your logins for the images' registries"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.MaxArgs(c, 2); err != nil {
				return err
			}
			name, err := checkStackName(c.Args().First())
			if err != nil {
				return err
			}
			plan := newPlan(p, node, &compose.Stack{Name: name}, &o)
			if plan.history, plan.have, err = readDeploys(c.Context, node, name); err != nil {
				return err
			}
			if plan.restores, err = chooseDeploy(plan.history, c.Args().Get(1)); err != nil {
				return fmt.Errorf("%w: see `meshswarm stack history %s`", err, name)
			}
			return plan.rollBack(c.Context, force)
		}),
	}
}

// chooseDeploy returns the deploy with a number. Without a number, it returns the last good deploy before the newest.
// If the newest is a rollback, it searches before the deploy that was restored, so that a bad deploy never comes back
// by default.
func chooseDeploy(history []state.Deploy, number string) (*state.Deploy, error) {
	if number != "" {
		i := slices.IndexFunc(history, func(d state.Deploy) bool { return strconv.Itoa(d.Number) == number })
		if i < 0 {
			return nil, fmt.Errorf("there is no deploy %q", number)
		}
		if d := history[i]; d.Applied.IsZero() && d.Restores == 0 && hasHooks(d) {
			return nil, fmt.Errorf("deploy %d did not finish, so its hooks may not have run, and a rollback runs none",
				d.Number)
		}
		return &history[i], nil
	}
	last := history[len(history)-1]
	before := last.Number
	for _, d := range slices.Backward(history) {
		if d.Number == before && d.Restores != 0 {
			before = d.Restores
		}
	}
	if last.Restores != 0 && last.Applied.IsZero() {
		return chooseDeploy(history, strconv.Itoa(last.Restores)) // it was interrupted
	}
	// A deploy that was superseded before anybody saw it work is the last resort.
	applied := func(d *state.Deploy) bool { return d.Outcome != state.DeployFailed && !d.Applied.IsZero() }
	for _, good := range []func(*state.Deploy) bool{deploy.Worked, applied} {
		for i, d := range slices.Backward(history) {
			undone := slices.ContainsFunc(history[i+1:], func(o state.Deploy) bool {
				return o.Restores != 0 && o.Restores < d.Number
			})
			if d.Number < before && good(&d) && !undone {
				return &history[i], nil
			}
		}
	}
	return nil, errors.New("there is no earlier successful deploy")
}

func hasHooks(d state.Deploy) bool {
	return slices.ContainsFunc(d.Services, func(s state.DeployedService) bool {
		return len(state.PreStartHooks(&s.Spec)) > 0
	})
}

// rollBack prints the plan that restores a deploy, and carries it out.
func (plan *stackPlan) rollBack(ctx context.Context, force bool) error {
	d := plan.restores
	plan.whyRemoved = fmt.Sprintf("deploy %d did not have it", d.Number)
	fmt.Fprintf(plan.p.Out, "Rollback of stack %s to deploy %d, of %s:\n", d.Stack, d.Number,
		(&deployRow{d: *d}).Time())
	if d.Outcome == state.DeployFailed {
		plan.p.Warn([]string{fmt.Sprintf("warning: deploy %d has failed, and a rollback to it is not undone if it "+
			"fails too", d.Number)})
	}

	if err := checkLevel(ctx, plan.node); err != nil {
		return err
	}
	earlier, err := api.New(plan.node).PlanRollback(ctx, d.Stack, d.Number)
	if api.IsUnknownRoute(err) {
		return errOldLeader
	}
	if err != nil {
		return err
	}

	plan.defaults = plan.restoredDefaults()
	plan.safe = plan.defaults.Safe
	plan.restoreServices(earlier)
	plan.keepGuards()
	if err := plan.orderServices(ctx); err != nil {
		return err
	}
	restored := state.Deploy{Services: plan.wanted}
	if gone := plan.have.goneContents(restored); len(gone) > 0 {
		return fmt.Errorf("deploy %d needs what has been removed: %s. Create that again with the same name, or choose "+
			"another deploy; nothing was changed", d.Number, strings.Join(gone, ", "))
	}
	if err := plan.check(ctx); err != nil {
		return err
	}
	plan.printPorts()
	plan.printFiles(ctx)
	plan.printSteps()
	plan.printInterruptions(ctx)
	plan.noteSnapshots(ctx)
	var risks []string
	for _, loss := range plan.losses() {
		risk := "warning: this rollback removes " + loss.what
		if loss.protection {
			risks = append(risks, risk)
		} else {
			plan.p.Warn([]string{risk})
		}
	}
	for _, image := range goneImages(ctx, plan.node, plan.have, restored)(restored) {
		risks = append(risks, "warning: "+image+" is gone: no manager has it, and no registry offers it")
	}
	plan.p.Warn(risks)
	if plan.o.DryRun {
		plan.printSummary()
		return nil
	}
	if len(risks) > 0 && !force {
		if yes, err := plan.p.Confirm("Nothing has been changed yet."); !yes {
			return cmp.Or(err, errors.New("nothing was changed"))
		}
		plan.p.Seen = plan.seen
	}
	return plan.carryOut(ctx)
}

// restoreServices fills the plan's stack with the services of the leader's plan, and prints what does not return.
func (plan *stackPlan) restoreServices(earlier api.RollbackPlan) {
	for _, s := range earlier.Stayed {
		plan.stay(s.Name, strings.TrimPrefix(s.Why, "it "))
	}

	for _, spec := range earlier.Specs {
		present, exists := plan.have.services[spec.Name]
		if !exists || len(deploy.Diff(plan.have.withNames(present.Spec), spec)) > 0 {
			plan.defaults.Apply(&spec, stackdefaults.OfSites)
			for _, name := range plan.keepRotated(&spec) {
				plan.stay(spec.Name, "keeps secret "+name+", which has been rotated")
			}
		}
		plan.stack.Services = append(plan.stack.Services, compose.Service{Key: spec.Name, Spec: spec})
	}

	for _, name := range earlier.Remove {
		if s, exists := plan.have.services[name]; exists {
			plan.removed = append(plan.removed, s)
		}
	}

	for _, k := range stackContents {
		for _, c := range *k.listIn(plan.have) {
			plan.ids[k.Name+" "+c.Spec.Name] = c.ID
		}
	}
	for _, s := range plan.stack.Services {
		plan.fillIDs(s.Spec.TaskTemplate.ContainerSpec)
	}
}

// stay prints how a service differs from the deploy that a rollback restores, and records that for the history.
func (plan *stackPlan) stay(service, predicate string) {
	fmt.Fprintf(plan.p.Err, "note: service %s %s\n", service, predicate)
	plan.recordStayed(service, predicate)
}

func (plan *stackPlan) recordStayed(service, predicate string) {
	if !plan.hasStayed(service) {
		plan.stayed = append(plan.stayed, state.StayedService{Name: service, Why: "it " + predicate})
	}
}

func (plan *stackPlan) hasStayed(service string) bool {
	return slices.ContainsFunc(plan.stayed, func(s state.StayedService) bool { return s.Name == service })
}

func tasksOf(s swarm.Service, tasks []swarm.Task) []swarm.Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t swarm.Task) bool { return t.ServiceID != s.ID })
}

// keepRotated gives a spec the present versions of the secrets that have been rotated since the restored deploy,
// because the earlier content may have leaked. It returns their names.
func (plan *stackPlan) keepRotated(spec *swarm.ServiceSpec) (kept []string) {
	rotated := func(s swarm.Secret) bool {
		return slices.ContainsFunc(plan.history, func(d state.Deploy) bool {
			id := d.Secrets[s.Spec.Name]
			return d.Number >= plan.restores.Number && id != "" && id != s.ID
		})
	}
	inUse := func(s swarm.Secret) bool {
		return slices.ContainsFunc(plan.have.sortedServices(), func(o swarm.Service) bool {
			return slices.Contains(state.SecretNames(&o.Spec), s.Spec.Name)
		})
	}
	rename := func(name string) string {
		for _, s := range plan.have.secrets {
			if isVersionOf(name, baseName(s)) && rotated(s) {
				all := versions(plan.have.secrets, baseName(s))
				if i := slices.IndexFunc(all, inUse); i >= 0 {
					s = all[i]
				}
				kept = append(kept, s.Spec.Name)
				return s.Spec.Name
			}
		}
		return name
	}
	for _, r := range spec.TaskTemplate.ContainerSpec.Secrets {
		r.SecretName = rename(r.SecretName)
	}
	sites := state.SitesOf(spec.Labels)
	for i := range sites {
		sites[i] = sites[i].WithSecrets(rename)
	}
	siteguard.SetSites(spec, sites)
	slices.Sort(kept)
	return slices.Compact(kept)
}

// noteSnapshots says that the migrations since the restored deploy stay, and names the first snapshot from before them.
func (plan *stackPlan) noteSnapshots(ctx context.Context) {
	restored := slices.IndexFunc(plan.history, func(d state.Deploy) bool { return d.Number == plan.restores.Number })
	later := plan.history[restored+1:]
	if len(later) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	list, err := api.New(plan.node).Snapshots(ctx, "")
	first := map[string]api.Snapshot{}
	inStack := func(service string) bool { return plan.have.services[service].ID != "" }
	for _, s := range list.Snapshots { // the newest first
		precedesLaterChange := s.Why().Code == reason.BeforeChange && s.Time.After(later[0].CreatedAt)
		isOfVolumes := len(s.Volumes) > 0 && s.Volumes[0].Labels[snapshot.LabelPath] == "" // a path is never replaced
		if precedesLaterChange && isOfVolumes && slices.ContainsFunc(s.Services, inStack) {
			first[s.Volumes[0].Name] = s
		}
	}
	for _, volume := range slices.Sorted(maps.Keys(first)) {
		fmt.Fprintf(plan.p.Err, "note: volume %s keeps its data. Snapshot %s was taken %s; to return to it, and lose "+
			"what was written since: meshswarm volume restore --in-place --snapshot %[2]s %[1]s\n", volume,
			first[volume].ID, first[volume].Reason)
	}
	if len(first) == 0 && slices.ContainsFunc(later, hasHooks) {
		why := "only volumes with copies get a snapshot before them"
		if err != nil || len(list.Warnings) > 0 {
			why = "`meshswarm volume snapshots` lists the snapshots from before them"
		}
		fmt.Fprintf(plan.p.Err, "note: what pre_start hooks have done since is not undone; %s\n", why)
	}
}
