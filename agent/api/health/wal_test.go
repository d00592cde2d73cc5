package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestSeverityOfMissingWAL(t *testing.T) {
	other := reason.Public("other volumes").As(reason.OtherData)
	for _, c := range []struct {
		why        reason.Message
		backupOnly bool
		want       string
	}{{other, false, Warning}, {other, true, Info}, {reason.Public("version 19"), true, Warning}} {
		s := &state.VolumeSet{Volumes: []string{"data"}, BackupOnly: c.backupOnly, Reasons: reason.TableOf(c.why)}
		s.Policy.WAL, s.Status.NoWAL = state.WALAlone, c.why.String()
		check := setCheck{VolumeSet: s}
		check.wal()
		if len(check.found) != 1 || check.found[0].Severity != c.want {
			t.Errorf("%+v: got %+v", c, check.found)
		}
	}
}

func TestFailoverBeforeMigration(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		ago  time.Duration
		want string
	}{
		"in the copy":        {time.Hour, ""},
		"lost":               {9 * time.Minute, "went back to 1m0s before the pre_start hooks of service web ended"},
		"after the failover": {time.Minute, ""},
	} {
		check := setCheck{now: now, VolumeSet: &state.VolumeSet{
			Migration: state.Migration{Service: "web", Ended: now.Add(-c.ago)},
			Last: &state.HolderChange{
				Kind: state.ChangeFailover, Taken: now.Add(-10 * time.Minute), Since: now.Add(-5 * time.Minute),
			},
		}}
		check.migration()
		if (len(check.found) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(check.found), c.want) {
			t.Errorf("%s: got %+v", name, check.found)
		}
	}
}
