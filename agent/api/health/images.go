package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/reason"
)

// imageProblems reports the images that would be lost with one node.
func imageProblems(nodes []swarm.Node, stats api.Stats) (found []Problem) {
	for _, l := range stats.LoneImages {
		p := nodeWarning(nodes, l.NodeID, CodeLoneImage, "image "+l.Image)
		name, _, _ := strings.Cut(l.Image, "@")
		p.Text = fmt.Sprintf("has the only copy of image %s, which is not known to be in any registry (%s): push it "+
			"to a registry, or save it there and load it on another node", name, cmp.Or(l.Error, "it is being copied"))
		p.Command = "meshswarm image save --output image.tar " + nameToSave(l.Image)
		found = append(found, p)
	}
	return found
}

// nameToSave returns what `image save` calls an image. The name that a deployer knows may be an admin's image, too.
func nameToSave(image string) string {
	name, digest, _ := strings.Cut(image, "@")
	if imagename.StackOf(name) == "" {
		return imagename.Plain(name)
	}
	return cmp.Or(digest, imagename.ShortID(name), name)
}

// loginProblems reports the services whose image can no longer be pulled.
func loginProblems(services []swarm.Service, refused []api.RefusedLogin) (found []Problem) {
	for _, l := range refused {
		if i := slices.IndexFunc(services, func(s swarm.Service) bool {
			// A job without a schedule only runs when it is updated, and the command below would run it again.
			return s.ID == l.ServiceID && (!state.ModeOf(s.Spec.Mode).Job() || state.Scheduled(&s.Spec))
		}); i >= 0 {
			name := services[i].Spec.Name
			found = append(found, Problem{
				Severity: Warning, Kind: KindService, ID: l.ServiceID, Name: name, Topic: "login",
				Text: fmt.Sprintf("can no longer pull its image, and depends on the nodes that already have it (%s): "+
					"run `meshswarm login` with a token that does not expire, and deploy or update it with "+
					"--with-registry-auth",
					cmp.Or(l.Error, "the registry refuses its login")),
				Command: "meshswarm service update --with-registry-auth " + name,
				Code:    CodeRegistryLogin,
			})
		}
	}
	return found
}

// topicRollback is the Topic of a rollback that has completed, and whose cause is known.
const topicRollback = "rollback"

// withCause extends the problem of a paused or rolled-back update with the error of the task that failed, and what to
// do. The old tasks may still run, so no other problem would name the cause for long. rollback is the cause of a
// completed rollback, and failed are the swarm's failed deploys.
func withCause(
	p Problem, s *swarm.Service, rollback reason.Message, tasks []*swarm.Task, failed ...api.FailedDeploy,
) Problem {
	if s.UpdateStatus == nil {
		return p
	}
	wasRolledBack := p.Topic == topicRollback
	if s.UpdateStatus.State != swarm.UpdateStatePaused && !wasRolledBack {
		return p
	}
	failedTask := cmp.Or(reason.UpdateMessage(s).ID, rollback.ID)
	for _, t := range tasks {
		if t.ID != "" && t.Status.Err != "" && t.ID == failedTask {
			p.Text = fmt.Sprintf("%s: %s; fix that", p.Text, taskText(t))
			if wasRolledBack || !state.IsHook(t) {
				p.Command = explains(t)
			}
			if wasRolledBack {
				p.Text += ", and deploy again"
			} else if command := wayBack(s, failed); command != "" {
				p.Text += ", or roll back with `" + command + "`"
			}
		}
	}
	return p
}
