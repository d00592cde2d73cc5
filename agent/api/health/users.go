package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/api"
)

// expiryProblems reports the access files that are about to stop working, or just have.
func expiryProblems(users []api.ExpiringUser, now time.Time) (found []Problem) {
	for _, u := range users {
		p := Problem{
			Severity: Warning, Kind: KindSwarm, Topic: "user " + u.Name,
			Command: "meshswarm access update --expiry 2160h " + u.Name,
			Code:    CodeUserExpires,
		}
		span := strings.ToLower(units.HumanDuration(u.Expires.Sub(now).Abs()))
		p.Text = fmt.Sprintf("ends the access of %s in %s: an admin can renew it, and its file stays valid",
			u.Name, span)
		if !now.Before(u.Expires) {
			p.Text = fmt.Sprintf("ended the access of %s %s ago: renew it, or remove the user", u.Name, span)
		}
		if u.Brief {
			p.Severity = Info
		}
		found = append(found, p)
	}
	return found
}
