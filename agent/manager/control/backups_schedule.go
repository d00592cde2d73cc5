package control

import (
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/state"
)

// minVerifyEvery is the shortest time between scheduled rehearsals. The first one waits as long, for the first uploads.
const minVerifyEvery = time.Hour

// scheduleVerification sets how often the leader rehearses a recovery.
func (r request) scheduleVerification() (any, error) {
	var s api.VerifySchedule
	if err := httputils.ReadJSON(r.Request, &s); err != nil {
		return nil, err
	}
	if s.Every != 0 && s.Every < minVerifyEvery {
		return nil, apierr.Invalid("each rehearsal downloads all volumes, so they must be at least an hour apart")
	}
	var result state.Verification
	err := r.changeBackups(func(c *state.Cluster) error {
		if c.Backups == nil {
			return keeper.ErrNoBackups
		}
		v := &c.Backups.Verification
		v.Every, v.Due = s.Every, time.Time{}
		if s.Every > 0 {
			v.Due = time.Now().UTC().Truncate(time.Second).Add(minVerifyEvery)
			if next := v.Last.Add(s.Every); v.Err == "" && next.After(v.Due) {
				v.Due = next
			}
		}
		result = *v
		return nil
	})
	return result, err
}
