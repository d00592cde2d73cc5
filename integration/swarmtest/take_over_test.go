package swarmtest

import (
	"errors"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// loseBackedUpSwarm deploys the service app with a volume, waits for its backup, and powers the swarm off.
func loseBackedUpSwarm(s *Swarm) {
	spec := Compose(Service("app", 1))
	spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "app", Target: "/data"}}
	s.KeepBackups()
	s.Deploy("shop", spec)
	s.Pass(2 * time.Minute)
	s.PowerOff()
}

// startDrill is a recovery without the take-over.
func startDrill(s *Swarm) *Swarm {
	next := s.Recover(oneManager)
	next.RemoveLostNodes()
	s.Must(next.RestoreVolumes())
	next.AwaitRunning("app", 1)
	return next
}

// wantOwner waits until a recovery would restore the swarm, with its own volume.
func wantOwner(s *Swarm) {
	s.Helper()
	store, err := snapshot.ParseOffSite(s.StoreFile())
	s.Must(err)

	s.Eventually(3*time.Minute, "the swarm's backups are the newest", func() error {
		s.Pass(5 * time.Second)
		backups, unlisted := store.Backups(s.Context())
		headers, _, err := store.Snapshots(s.Context())
		s.Must(errors.Join(unlisted, err))

		if backups[0].Generation != s.View().Cluster().Generation() {
			return errors.New("the newest state is another swarm's")
		}
		if headers[0].ID != s.VolumeSet("app").Copy(state.OffSite).Snapshot {
			return errors.New("the newest snapshot is another swarm's")
		}
		return nil
	})
	if report := s.Leader().Rehearse(); !report.Passed {
		s.Errorf("the owner's rehearsal has failed: %+v", report)
	}

	problems, err := s.Leader().Problems(s.Context())
	s.Must(err)
	for _, p := range problems {
		if p.Topic == "owner" {
			s.Errorf("the owner's status has %+v", p)
		}
	}
}

// wantReplaced changes the swarm's state and takes a snapshot. Neither may reach the store.
func wantReplaced(s *Swarm, change string) {
	s.Helper()
	secret := swarm.SecretSpec{Name: change, Data: []byte("x")}
	s.Eventually(2*time.Minute, "a change", func() error {
		_, err := s.Leader().Docker().SecretCreate(s.Context(), secret)
		return err
	})
	s.Pass(time.Minute)

	if p := s.AwaitProblem("was replaced"); p.Severity != health.Error {
		s.Errorf("status has %+v, want an error", p)
	}
	if s.Leader().Rehearse().Passed {
		s.Errorf("the rehearsal of a replaced swarm has passed")
	}
}

func TestReplacedSwarmReturns(t *testing.T) {
	Run(t, oneManager, func(old *Swarm) {
		loseBackedUpSwarm(old)
		next := startDrill(old)
		next.TakeOver()
		wantOwner(next)
		next.PowerOff()

		before := old.StoredObjects()
		old.Heal()
		wantReplaced(old, "first")
		old.AwaitSet("app", 2*time.Hour, "the holder's refusal", func(s *state.VolumeSet) bool {
			old.Pass(time.Minute)
			return s.Copy(state.OffSite).Err == snapshot.ErrReplaced.Error()
		})
		if !maps.Equal(before, old.StoredObjects()) {
			old.Errorf("the replaced swarm has changed the store")
		}

		old.TakeOver()
		wantOwner(old)
		next.Heal()
		wantReplaced(next, "second")
	})
}

// The swarm that takes over last is the owner, even if it was restored first, and the store is down at that moment.
func TestTwoSuccessors(t *testing.T) {
	Run(t, oneManager, func(old *Swarm) {
		loseBackedUpSwarm(old)
		first := startDrill(old)
		second := startDrill(old)
		second.TakeOver()
		wantOwner(second)

		dir := old.storeDir()
		old.Must(os.Rename(dir, dir+"-away"))
		outcome, err := first.Leader().API().TakeOver(first.Context())
		old.Must(errors.Join(err, os.Rename(dir+"-away", dir)))
		if outcome == (api.TakeOverOutcome{}) {
			old.Errorf("the take-over does not say that the store is down")
		}

		wantOwner(first)
		wantReplaced(second, "change")
	})
}

func TestRestoredSwarmRunsNoJobs(t *testing.T) {
	Run(t, oneManager, func(old *Swarm) {
		job := Service("mail", 1, "sleep", "50s")
		job.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
		job.Labels[state.LabelSchedule] = "* * * * *"
		old.Create(job)
		old.AwaitRunning("mail", 1)
		old.KeepBackups() // the backup has a run in progress
		old.PowerOff()

		next := old.Recover(oneManager)
		next.RemoveLostNodes()
		next.Pass(5 * time.Minute)
		if p := next.AwaitProblem("runs no cron jobs"); p.Severity != health.Error {
			next.Errorf("status has %+v, want an error", p)
		}
		if started := next.Containers("mail"); len(started) > 0 {
			next.Errorf("the job has started %d times before the take-over", len(started))
		}

		next.TakeOver()
		next.Pass(3 * time.Minute)
		if started := next.Containers("mail"); len(started) < 2 {
			next.Errorf("the job has started %d times in three minutes after the take-over", len(started))
		}
	})
}

func TestAnotherKeyIsRefused(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		s.KeepBackups()
		own, before := s.Leader().API(), s.View().Cluster().Backups

		other := "key=BBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA=\ndirectory=" + s.storeDir()
		setting := api.BackupSetting{Store: other, Key: before.Key}
		if _, err := own.KeepBackups(s.Context(), setting); err == nil {
			s.Errorf("a store's file with another key is accepted")
		}

		question := api.BackupSetting{Store: string(before.Store) + "\n", Key: before.Key, CheckPassphrase: true}
		outcome, err := own.KeepBackups(s.Context(), question)
		s.Must(err)
		if after := s.View().Cluster().Backups; !outcome.Unchanged || string(after.Store) != string(before.Store) {
			s.Errorf("the setup has changed before the passphrase was checked")
		}

		s.Must(own.StopBackups(s.Context()))
		_, err = own.KeepBackups(s.Context(), setting)
		s.Must(err)
	})
}
