package snapshot

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func backupTimes(t *testing.T, o *OffSite) (times []time.Time) {
	all, err := o.Backups(t.Context())
	check(t, err)
	for _, b := range all {
		times = append(times, b.Time)
	}
	return times
}

func TestBackupsAfterClockJump(t *testing.T) {
	const day = 24 * time.Hour
	for name, jump := range map[string]time.Duration{"ahead": 100 * day, "behind": -100 * day} {
		o := offSiteIn(t, t.TempDir())
		backUp := func(from time.Time) {
			for i := range 10 {
				check(t, o.PutBackup(t.Context(), "swarm", from.Add(time.Duration(i)*time.Minute), []byte("state")))
			}
		}

		backUp(noon)
		backUp(noon.Add(jump))
		for i := range 3 {
			backUp(noon.Add(time.Duration(i+1) * day))
		}

		times := backupTimes(t, o)
		if want := noon.Add(3*day + 9*time.Minute); !times[0].Equal(want) {
			t.Errorf("the clock was %s: the newest backup is from %v, want %v", name, times[0], want)
		}
		for i := range 4 {
			if want := noon.Add(time.Duration(i) * day); !slices.ContainsFunc(times, want.Equal) {
				t.Errorf("the clock was %s: the backups are from %v, want one from %v", name, times, want)
			}
		}
	}
}

// 0.6 has counted up the IDs after a jump. Those backups keep their times when their neighbors have expired.
func TestMisdatedBackups(t *testing.T) {
	o, ahead := offSiteIn(t, t.TempDir()), noon.AddDate(0, 0, 100)
	for i := range 3 {
		counted := ahead.Add(time.Duration(i) * time.Millisecond)
		b := Backup{ID: fmt.Sprint(counted.UnixMilli()), Swarm: o.swarmDir("swarm")}
		sealed := o.sealer.seal(nil, backupOf("manager", 1, noon.AddDate(0, 0, i)), b.name())
		check(t, o.backend.put(t.Context(), b.name(), sealed))
	}

	want := []time.Time{noon.AddDate(0, 0, 2), noon.AddDate(0, 0, 1), noon}
	if got := backupTimes(t, o); !slices.EqualFunc(got, want, time.Time.Equal) {
		t.Errorf("the backups are from %v, want %v", got, want)
	}

	check(t, o.PutBackup(t.Context(), "swarm", noon.AddDate(0, 0, 3), []byte("state")))
	all, err := o.Backups(t.Context())
	check(t, err)
	check(t, o.removeBackup(t.Context(), all[2]))
	if got := backupTimes(t, o); !got[2].Equal(noon) {
		t.Errorf("the backups are from %v, want the oldest from %v", got, noon)
	}
}

// A mistake is the first change in hours, and deploys follow it.
func TestBackupBeforeMistakeStays(t *testing.T) {
	o, good, mistake := offSiteIn(t, t.TempDir()), noon.Add(50*time.Minute), noon.Add(3*time.Hour)
	times := []time.Time{noon, noon.Add(time.Minute), good}
	for i := range 20 {
		times = append(times, mistake.Add(time.Duration(i)*10*time.Minute))
	}

	for _, at := range times {
		check(t, o.PutBackup(t.Context(), "swarm", at, []byte("state")))
	}
	if got := backupTimes(t, o); !slices.ContainsFunc(got, good.Equal) {
		t.Errorf("the backups are from %v, want one from %v", got, good)
	}
}

// Another leader's upload has just begun, so no list has its layer yet.
func TestLayersOutlastClockJump(t *testing.T) {
	w := newImageWorld(t)
	w.backUp()
	check(t, w.put(imageOf("v1", "one")))

	w.now = w.now.AddDate(0, 0, 100)
	w.backUp()
	check(t, w.prune())
	if got := w.objects("layers"); len(got) != 1 {
		t.Errorf("the layers are %v, want the one that was uploaded before the jump", got)
	}
}
