package control

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httpstatus"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// viaDeploy is the Via of an entry if the leader does not know how the deploy's user had reached the swarm.
	viaDeploy = "deploy"
	// maxSubmissions limits what deploys leave behind if their stacks are removed, or if another leader ends them.
	maxSubmissions = 1000
)

// AuditDeploys makes RunDeploys call write for each object that a deploy changes. The entries are those that a client
// would cause by making the same changes itself. Call it before b is used.
func AuditDeploys(b *Backend, write func(api.AuditEntry)) { b.audit = &deployAudit{write: write} }

// submitter is who has submitted a deploy. The fields are those of an audit entry.
type submitter struct{ who, via, from string }

// submission is the attempt of a submitter to store a deploy under a key.
type submission struct {
	key string
	by  submitter
}

// deployAudit writes the audit entries of deploys. A stored deploy has only its user's name, so the rest of the
// submitter is kept here, and is lost with the leader. A nil deployAudit does nothing.
type deployAudit struct {
	write func(api.AuditEntry)

	mu          sync.Mutex
	submissions []*submission
}

// expect notes the submitter before the deploy is stored, because its first step may follow at once. Call withdraw if
// it has not been stored.
func (a *deployAudit) expect(d *state.Deploy, by submitter) (withdraw func()) {
	if a == nil {
		return func() {}
	}
	added := &submission{d.Key(), by}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.submissions) == maxSubmissions {
		a.submissions = slices.Delete(a.submissions, 0, 1)
	}
	a.submissions = append(a.submissions, added)
	return func() { a.drop(func(s *submission) bool { return s == added }) }
}

// forgetEnded drops the submitters of those deploys that have ended. A removed stack's numbers are used again.
func (a *deployAudit) forgetEnded(deploys ...*state.Deploy) {
	for _, d := range deploys {
		if a != nil && !d.Unfinished() {
			key := d.Key()
			a.drop(func(s *submission) bool { return s.key == key })
		}
	}
}

func (a *deployAudit) drop(matches func(*submission) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.submissions = slices.DeleteFunc(a.submissions, matches)
}

// entry returns an entry with the submitter of a deploy. If requests from several addresses have competed for the
// deploy's number, it names no address.
func (a *deployAudit) entry(d *state.Deploy, at time.Time) api.AuditEntry {
	e := api.AuditEntry{Time: at, Who: d.User, Via: viaDeploy}
	if a == nil {
		return e
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	key := d.Key()
	var found []submitter
	for _, s := range a.submissions {
		if s.key == key && s.by.who == d.User {
			found = append(found, s.by)
		}
	}
	found = slices.Compact(found)
	if len(found) == 1 && found[0].via != "" {
		e.Via, e.From = found[0].via, found[0].from
	}
	return e
}

func (a *deployAudit) record(entries ...api.AuditEntry) {
	if a == nil {
		return
	}
	for _, e := range entries {
		a.write(e)
	}
}

// withAction completes an entry with the name and the status that the action's route has. refusal may be nil.
func withAction(e api.AuditEntry, a deploy.Action, refusal error) api.AuditEntry {
	e.Action = a.Kind + " " + a.Do
	e.Object = a.Name
	e.Status = http.StatusOK
	switch {
	case a.Do == deploy.SetSites:
		e.Action = "service update"
	case a.NoHooks:
		e.Action = "service restore"
	case a.Do == deploy.Create:
		e.Status = http.StatusCreated
	case a.Kind != deploy.KindService:
		e.Status = http.StatusNoContent
	}
	if refusal != nil {
		e.Status = httpstatus.FromError(refusal)
	}
	return e
}
