package control

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// renewalLook is how often the leader looks for tasks with a certificate that has been renewed.
	renewalLook = 2 * time.Second
	// renewalRetry is the pause before a service whose tasks still have the previous certificate is updated again.
	renewalRetry = 24 * time.Hour
	// renewalOverdue is how long such tasks are no problem.
	renewalOverdue = time.Hour

	validateByDNS = "let the CA validate through DNS, with `" + state.SetDNSProvider + "`"
)

// checkChallengePorts refuses a service whose certificate a CA could not validate, because a web port is published.
func checkChallengePorts(v state.View, s *state.Service) error {
	if !v.NeedsChallenges(s) || v.NeedsChallenges(v.Service(s.ID)) {
		return nil
	}

	settings := v.WebSettings()
	for _, port := range []uint16{settings.HTTPPort, settings.HTTPSPort} {
		if checkWebPorts(v, s, []uint16{port}) != nil {
			return apierr.Invalid("the CA validates the certificate of service %s at port %d, which a service "+
				"publishes: publish another port, or %s", s.Spec.Name, port, validateByDNS)
		}
	}
	return nil
}

// ListTaskCertificates returns a row for each certificate and service whose tasks get it, in the order of the domains.
func ListTaskCertificates(v state.View, now time.Time) (all []api.Site) {
	users := v.CertificateUsers()
	for _, domain := range slices.Sorted(maps.Keys(users)) {
		c := v.TaskCertificate(domain)
		for _, s := range users[domain] {
			row := api.Site{
				Route: domain, Host: domain, ForTasks: true, ServiceID: s.ID, Service: s.Spec.Name,
				State: api.SiteReady,
			}
			problem := describeCertificate(&row, c, v.NeedsChallenges(s) && cert.PortsClosed(v), now)

			switch {
			case !row.Retry.IsZero():
				problem = cert.Explain(v, c.Failure)
			case row.State == api.SiteReady && now.Sub(c.Renewed) > renewalOverdue && hasPrevious(v, s, c):
				row.State = api.SiteAtRisk
				problem = reason.Sprintf("tasks of service %[1]s still have the previous one, which expires sooner: "+
					"see `meshswarm service ps %[1]s`", s.Spec.Name)
			}
			row.Problem, row.Reasons = problem.String(), reason.TableOf(problem)
			all = append(all, row)
		}
	}
	return all
}

// hasPrevious reports whether a service has a task from before the renewal of a certificate. Jobs do not count: they
// get the new one with their next run.
func hasPrevious(v state.View, s *state.Service, c *state.Certificate) bool {
	if c.Renewed.IsZero() || s.Mode().Job() || s.IsStopped() {
		return false
	}
	return slices.ContainsFunc(v.TasksByService(s.ID), func(t *state.Task) bool {
		runs := t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning
		isReplica := !t.OneOff && !t.Hook
		return runs && isReplica && t.RunningAt.Before(c.Renewed)
	})
}

// RunRenewals updates the services whose certificates have been renewed, until ctx ends. The leader runs it for its
// term.
func (b *Backend) RunRenewals(ctx context.Context, log *slog.Logger) {
	for ctxtime.Sleep(ctx, ctxtime.UntilAligned(renewalLook)) == nil {
		_, v, err := b.View()
		if err != nil || nextRenewal(v, b.Now()) == nil {
			continue
		}

		err = b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
			old := nextRenewal(v, b.Now())
			if old == nil {
				return nil, nil
			}
			log.Info("update a service for its renewed certificate", "service", old.ID)

			s := old.Clone()
			s.Spec.TaskTemplate.ForceUpdate++
			return b.serviceUpdate(s, old, false), nil
		})
		if err != nil && ctx.Err() == nil {
			log.Warn("update a service for its renewed certificate", "err", err)
		}
	}
}

// nextRenewal returns a service that should be updated now for a renewed certificate, or nil. The services of one
// certificate take turns, because they may be the members of a cluster. A paused update and a deploy are left alone.
func nextRenewal(v state.View, now time.Time) *state.Service {
	var users map[string][]*state.Service
	for _, c := range v.Certificates() {
		if c.Renewed.IsZero() {
			continue
		}
		if users == nil {
			users = v.CertificateUsers()
		}
		if slices.ContainsFunc(users[c.Host], func(s *state.Service) bool { return isChanging(v, s, now) }) {
			continue
		}

		for _, s := range users[c.Host] {
			wasTried := s.UpdatedAt.After(c.Renewed) && now.Sub(s.UpdatedAt) < renewalRetry
			if hasPrevious(v, s, c) && !wasTried && !updating(s) {
				return s
			}
		}
	}
	return nil
}

// isChanging reports whether a service is being updated or rolled back, or its stack deployed.
func isChanging(v state.View, s *state.Service, now time.Time) bool {
	if history := v.Deploys(s.Spec.Labels[state.LabelStack]); len(history) > 0 {
		if isUnfinished, _ := deploy.NeedsStep(history, now); isUnfinished {
			return true
		}
	}

	if s.UpdateStatus == nil { // the scheduler may not have seen its last change yet
		return now.Sub(s.UpdatedAt) < 2*renewalLook
	}
	return s.UpdateStatus.State == swarm.UpdateStateUpdating || s.UpdateStatus.State == swarm.UpdateStateRollbackStarted
}
