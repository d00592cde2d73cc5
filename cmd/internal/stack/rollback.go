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
			"It runs no hooks, and leaves volumes and their mounts as they are.",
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
	tasks, err := plan.node.TaskList(ctx, swarm.TaskListOptions{Filters: ofStack(d.Stack)})
	if err != nil {
		return err
	}
	if err := checkLevel(ctx, plan.node); err != nil {
		return err
	}
	plan.defaults = plan.restoredDefaults()
	plan.safe = plan.defaults.Safe
	plan.restoreServices(tasks)
	plan.keepGuards()
	if err := plan.orderServices(ctx); err != nil {
		return err
	}
	restored := state.Deploy{Services: plan.wanted}
	if gone := plan.have.goneContents(restored); len(gone) > 0 {
		return fmt.Errorf("deploy %d needs what has been removed: %s. Create that again with the same name, or choose "+
			"another deploy; nothing was changed", d.Number, strings.Join(gone, ", "))
	}
	if err := plan.checkByManagers(ctx); err != nil {
		return err
	}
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
	}
	return plan.carryOut(ctx)
}

// restoreServices fills the plan's stack with the services of the deploy that it restores. tasks are the stack's.
func (plan *stackPlan) restoreServices(tasks []swarm.Task) {
	note := func(format string, args ...any) { fmt.Fprintf(plan.p.Err, "note: "+format+"\n", args...) }
	for _, old := range plan.restores.Services {
		now, there := plan.have.services[old.Spec.Name]
		spec := deploy.CloneSpec(old.Spec)
		switch {
		case old.Once && !there:
			continue
		case old.Once, there && deploy.HasCompleted(&now.Spec, tasksOf(now, tasks)):
			spec = deploy.CloneSpec(now.Spec)
			if spec.TaskTemplate.ContainerSpec.Image != old.Spec.TaskTemplate.ContainerSpec.Image {
				note("service %s stays as it is, because it would run again", spec.Name)
			}
		case there && deploy.HasOutgrown(&now.Spec, &old.Spec):
			spec = deploy.CloneSpec(now.Spec)
			note("service %s stays as it is, because %s may be unable to read its new volume; to return to the old "+
				"image and volume, deploy a file that has both", spec.Name, old.Spec.TaskTemplate.ContainerSpec.Image)
		default:
			if there {
				for _, m := range deploy.KeepData(&spec, &now.Spec) {
					note("service %s keeps its present volumes, so it does not get %s at %s back; to mount that "+
						"again, deploy a file that does", spec.Name, cmp.Or(m.Source, "a volume"), m.Target)
				}
			}
			plan.defaults.Apply(&spec, stackdefaults.OfSites)
			for _, name := range plan.keepRotated(&spec) {
				note("service %s keeps secret %s, which has been rotated", spec.Name, name)
			}
		}
		plan.stack.Services = append(plan.stack.Services, compose.Service{Key: spec.Name, Spec: spec})
	}
	for _, s := range plan.have.sortedServices() {
		if plan.service(s.Spec.Name) != nil || !plan.inLaterDeploy(s.Spec.Name) {
			continue // no deploy has added it
		}
		sharesData := func(o compose.Service) bool { return deploy.SharesData(&o.Spec, &s.Spec) }
		if deploy.HasCopies(&s.Spec) && !slices.ContainsFunc(plan.stack.Services, sharesData) {
			note("service %s stays, so that its volumes keep their copies; `meshswarm service rm %[1]s` removes it",
				s.Spec.Name)
		} else {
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

// inLaterDeploy reports whether a deploy after the restored one has a service.
func (plan *stackPlan) inLaterDeploy(service string) bool {
	isService := func(s state.DeployedService) bool { return s.Spec.Name == service }
	return slices.ContainsFunc(plan.history, func(d state.Deploy) bool {
		return d.Number > plan.restores.Number && slices.ContainsFunc(d.Services, isService)
	})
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
