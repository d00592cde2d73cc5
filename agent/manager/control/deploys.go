package control

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/reason"
)

const maxStackName = 255

// listDeploys returns the history of a stack, each entry with an outcome.
func (r request) listDeploys() (any, error) {
	all := []*state.Deploy{}
	for _, d := range r.view.Deploys(r.object) {
		shown := *d
		shown.Outcome = outcomeOf(d)
		if run := d.Run; run != nil { // without logins, earlier specs and logs
			shown.Run = &state.DeployRun{
				Phase: run.Phase, Began: run.Began, Previous: run.Previous, Undone: run.Undone, Stayed: run.Stayed,
				Protected: run.Protected,
			}
			for _, l := range run.Listed { // `stack rm` needs their order
				shown.Run.Listed = append(shown.Run.Listed, state.ListedService{Name: l.Name, After: l.After})
			}
			for _, c := range run.Changes {
				c.Before, c.BeforeLogin = nil, ""
				shown.Run.Changes = append(shown.Run.Changes, c)
			}
		}
		all = append(all, &shown)
	}
	return all, nil
}

// outcomeOf returns the outcome that clients see. A stored entry without Run and Outcome is one of 0.4 or 0.5 that the
// leader has yet to migrate.
func outcomeOf(d *state.Deploy) state.Outcome {
	switch {
	case d.Outcome != "":
		return d.Outcome
	case d.Run != nil:
		return state.DeployInProgress
	}
	return state.DeployUnfinished
}

// submitDeploy puts a deploy into the queue of its stack.
func (r request) submitDeploy() (any, error) {
	if err := httputils.CheckForJSON(r.Request); err != nil {
		return nil, err
	}
	body, err := jsonbody.Hold(r.Request, api.MaxDeployRequest) // httputils.ReadJSON would make two more copies
	if err != nil {
		return nil, err
	}

	var req api.DeployRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, apierr.Invalid("invalid JSON: %w", err)
	}

	query := r.URL.Query()
	by := submitter{
		who: query.Get(api.ParamUser), via: query.Get(api.ParamVia), from: query.Get(api.ParamAddr),
	}
	return r.forClient(r.Request).submit(r.object, by, req)
}

// submit validates a deploy and appends it to the stack's history, from which RunDeploys carries it out. A repeated or
// needless request adds no entry. A first deploy that changes existing services is preceded by an entry that records
// them as they were found.
func (b *Backend) submit(stack string, by submitter, req api.DeployRequest) (p api.DeployProgress, err error) {
	if err := cmp.Or(checkRequest(stack, req), checkRecord(req.Record)); err != nil {
		return p, err
	}
	lostPorts := b.checkLostPorts(req)

	req.Origin = reason.Clip(req.Origin, 64)
	withdraw := func() {}
	dropEntryReasons(req.Services)
	for i := range req.Services {
		sortPorts(&req.Services[i].Spec)
	}
	err = b.transaction(func(c Cluster, v state.View) (ops []state.Op, _ error) {
		req := req
		req.Services = slices.Clone(req.Services)
		b.limitRecord(v, stack, &req)
		d := req.Deploy(stack)
		kept, err := b.keepStackProtection(v, d)
		if err != nil {
			return nil, err
		}
		withdraw() // the attempt before has failed
		history := v.Deploys(stack)
		sw := b.stackView(v, stack)
		d.User, d.Run.Scope = by.who, b.scope
		planned := req.Deploy(stack)
		planned.Services = slices.Clone(planned.Services)
		if err := deploy.Plan(planned, sw); err != nil {
			return nil, apierr.Invalid("%w", err)
		}
		if err := b.admitDeploy(c, v, planned, req, lostPorts); err != nil {
			return nil, err
		}
		for _, text := range kept {
			deploy.Say(d, state.DeployMessage{Text: text, Note: true})
			deploy.Say(planned, state.DeployMessage{Text: text, Note: true})
		}
		starts := b.startOps(v, startedBy(v, stack, req), "a deploy")
		if len(history) > 0 {
			switch last := history[len(history)-1]; {
			case len(starts) > 0:
			case last.Unfinished() && last.Outcome == "" && repeats(last, d):
				p = deploy.Progress(last, nil, 0)
				return amendRecord(history, req.Record), nil
			case isNeedless(last, planned, sw) && !mustClose(v, req):
				planned.Outcome = state.DeploySucceeded
				planned.Applied = sw.Now
				planned.Run.Phase = state.PhaseEnded
				p = deploy.Progress(planned, sw, 0)
				return amendRecord(history, req.Record), nil
			}
		} else if len(sw.Services) > 0 && !deploy.ChangesNothing(planned) {
			found := &state.Deploy{Stack: stack, Number: 1, Found: true, Services: deploy.Found(d, sw),
				Applied: sw.Now, Outcome: state.DeploySucceeded}
			noteSecrets(v, found)
			history = append(history, found)
			ops = append(ops, state.Op{Action: state.Create, Object: found})
		}
		if err := checkConfirmed(v, stack, req.Seen); err != nil {
			return nil, err
		}
		ops = slices.Concat(ops, b.appendDeploy(v, history, d), starts)
		withdraw = b.audit.expect(d, by)
		p = deploy.Progress(d, nil, 0)
		return ops, nil
	})
	if err != nil {
		withdraw()
	}
	wakeup.Send(b.Submitted)
	return p, err
}

// repeats reports whether d repeats the request behind the unfinished deploy last, as a retry after a lost answer does.
func repeats(last, d *state.Deploy) bool {
	options := func(d *state.Deploy) any {
		return []any{d.Safe, d.Restores, d.Run.Prune, d.Run.Remove, d.Run.Listed, d.Run.Scope}
	}
	return state.SameJSON(options(last), options(d)) &&
		deploy.SameServices(last.Services[:len(last.Run.Listed)], d.Services)
}

// isNeedless reports whether a planned deploy needs no entry in the history: it repeats the last, successful deploy, it
// changes nothing, and the stack's services work.
func isNeedless(last, planned *state.Deploy, sw *deploy.Swarm) bool {
	if last.Outcome != state.DeploySucceeded || last.Unfinished() {
		return false
	}
	repeatsLast := last.Safe == planned.Safe && deploy.SameServices(last.Services, planned.Services)
	return repeatsLast && deploy.ChangesNothing(planned) && deploy.Works(planned, sw)
}

// checkRequest refuses a request that the steps could not handle. Each step validates its own spec.
func checkRequest(stack string, req api.DeployRequest) error {
	if err := checkEntry(stack, req.Services); err != nil {
		return err
	}
	if len(req.Listed) != len(req.Services) {
		return apierr.Invalid("a deploy needs an element of Listed for each of its Services")
	}
	earlier := map[string]bool{}
	for i, l := range req.Listed {
		if l.Name != req.Services[i].Spec.Name || earlier[l.Name] {
			return apierr.Invalid("service %s is listed twice, or in another place than its spec",
				reason.Clip(l.Name, 64))
		}
		if _, err := validate.RegistryAuth(l.Login); err != nil {
			return err
		}
		for _, c := range l.After {
			known := slices.Contains([]string{deploy.Started, deploy.Healthy, deploy.Completed}, c.Is)
			if !earlier[c.Service] || !known {
				return apierr.Invalid("service %s can only depend on an earlier service, with a condition of Compose",
					reason.Clip(l.Name, 64))
			}
		}
		earlier[l.Name] = true
	}
	if len(req.Stayed) > 0 && req.Restores == 0 {
		return apierr.Invalid("only a rollback can have Stayed")
	}
	for _, step := range req.Unused {
		isContent := step.Kind == deploy.KindSecret || step.Kind == deploy.KindConfig
		if step.Do != deploy.Remove || !isContent || len(step.After) > 0 {
			return apierr.Invalid("the steps in Unused can only remove secrets and configs")
		}
	}
	return nil
}

// checkEntry refuses a stack name or service specs that the code which reads a stack's history could not handle.
func checkEntry(stack string, services []state.DeployedService) error {
	if len(stack) > maxStackName {
		return apierr.Invalid("the name of a stack has at most %d bytes", maxStackName)
	}
	for _, s := range services {
		c := s.Spec.TaskTemplate.ContainerSpec
		wellFormed := c != nil && !slices.Contains(c.Secrets, nil) && !slices.Contains(c.Configs, nil)
		if !wellFormed || s.Spec.Labels[state.LabelStack] != stack {
			return apierr.Invalid("service %s is not a service of stack %s", reason.Clip(s.Spec.Name, 64), stack)
		}
	}
	return nil
}

// appendDeploy numbers a deploy, and returns the ops that add it to a history and delete what is too old.
func (b *Backend) appendDeploy(v state.View, history []*state.Deploy, d *state.Deploy) []state.Op {
	noteSecrets(v, d)
	noteClosing(v, d)
	for i := range d.Services {
		sortPorts(&d.Services[i].Spec)
	}
	ops := orphanedDeploys(v, d.Stack, b.Now())
	d.Record = nextRecord(history, d.Record)
	d.StackID = nextStackID(history)
	noteWayBack(v, d)
	d.Number = 1
	if len(history) > 0 {
		d.Number = history[len(history)-1].Number + 1
	}
	ops = append(ops, makeRoom(history, d)...)
	return append(ops, state.Op{Action: state.Create, Object: d})
}

// noteWayBack records what later rollbacks need to know about a deploy, as far as the swarm can store that.
func noteWayBack(v state.View, d *state.Deploy) {
	if feature.WaysBack.At(v.Level()) {
		d.Level = v.Level()
		return
	}

	d.Run.Listed = slices.Clone(d.Run.Listed)
	for i := range d.Run.Listed {
		d.Run.Listed[i].Code, d.Run.Listed[i].OwnVolumes = nil, nil
	}
}

// dispensable returns the oldest entry that can be deleted from a full history, or nil. It keeps the last successful
// entry and those still in use, so that a series of failures cannot push out the target of a rollback.
func dispensable(history []*state.Deploy) *state.Deploy {
	var good *state.Deploy
	for _, d := range history {
		if d.Outcome == state.DeploySucceeded {
			good = d
		}
	}
	needed := []int{deploy.Current(history)}
	for _, d := range history {
		if d.Unfinished() {
			needed = append(needed, d.Number, d.Run.Previous) // an undo would make that current again
		}
	}
	for _, d := range history[:len(history)-1] {
		if d != good && !slices.Contains(needed, d.Number) {
			return d
		}
	}
	return nil
}

// noteSecrets adds the IDs of a deploy's secrets that exist by now.
func noteSecrets(v state.View, d *state.Deploy) {
	for _, s := range d.Services {
		for _, name := range state.SecretNames(&s.Spec) {
			if secret := v.SecretByName(name); secret != nil && d.Secrets[name] == "" {
				if d.Secrets == nil {
					d.Secrets = map[string]string{}
				}
				d.Secrets[name] = secret.ID
			}
		}
	}
}

// FailedDeploys returns each stack's last deploy if it failed and none of the stack's services has changed since. It
// leaves out stopped stacks.
func FailedDeploys(v state.View) (failed []api.FailedDeploy) {
	changed := map[string]uint64{}
	for _, s := range v.Services() {
		if s.StackState() == state.StackStopped {
			continue
		}
		stack := s.Spec.Labels[state.LabelStack]
		changed[stack] = max(changed[stack], s.Version.Index)
	}
	for _, history := range histories(v) {
		d := history[len(history)-1]
		if d.Run == nil || d.Run.Failure == nil || d.Run.Phase == state.PhaseUndoing {
			continue
		}
		index, hasServices := changed[d.Stack]
		changedSince := index > d.Modified && !d.Unfinished()
		if !hasServices || changedSince {
			continue
		}
		f := api.FailedDeploy{
			Stack: d.Stack, Number: d.Number, Service: d.Run.Failure.Service, Undone: d.Run.Undone,
			CanRollBack: slices.ContainsFunc(history, deploy.Worked),
		}
		for _, s := range d.Run.Stayed {
			f.Stayed = append(f.Stayed, s.Name)
		}
		failed = append(failed, f)
	}
	return failed
}

// histories returns the histories of all stacks. None is empty.
func histories(v state.View) (all [][]*state.Deploy) {
	for _, d := range v.Deploys("") {
		if len(all) == 0 || all[len(all)-1][0].Stack != d.Stack {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], d)
	}
	return all
}
