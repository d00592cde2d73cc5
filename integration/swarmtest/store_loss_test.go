package swarmtest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/state"
)

// nextStoreCheck is how long it takes at most until an idle swarm looks at its store.
const nextStoreCheck = 11 * time.Minute

// storedShop is a swarm with two backed-up volumes: "busy" is written all the time, and the service of "stopped" has no
// task.
type storedShop struct{ *Swarm }

var shopVolumes = []string{"busy", "stopped"}

func runStoredShop(t *testing.T, scenario func(storedShop)) {
	t.Helper()
	Run(t, oneManager, func(s *Swarm) { scenario(storedShop{s}) })
}

// deploy gives the services some labels, and returns when the store has both volumes.
func (s storedShop) deploy(labels map[string]string) {
	s.Helper()

	var specs []swarm.ServiceSpec
	for i, name := range shopVolumes {
		spec := On("node.hostname=="+s.Workers[i].Name, Compose(Service(name, 1)))
		spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/data"}}
		maps.Copy(spec.Labels, labels)
		specs = append(specs, spec)
	}
	s.Deploy("shop", specs...)
	s.Pass(time.Minute)

	specs[1].Mode.Replicated.Replicas = new(uint64(0))
	s.Deploy("shop", specs...)
	s.AwaitSet("stopped", time.Minute, "the last writes are off-site", func(set *state.VolumeSet) bool {
		return set.HasFinal(state.OffSite)
	})
	s.awaitStored(time.Minute, shopVolumes...)
}

// emptyStore is a replaced disk.
func (s storedShop) emptyStore() {
	s.Helper()
	s.Notef("the store is emptied")
	s.Must(os.Rename(s.storeDir(), s.storeDir()+".away"))
	s.Must(os.Mkdir(s.storeDir(), 0o700))
}

// objects returns the paths of the store's objects that match a pattern.
func (s storedShop) objects(pattern string) []string {
	s.Helper()
	paths, err := filepath.Glob(filepath.Join(s.storeDir(), pattern))
	s.Must(err)
	return paths
}

// loss returns what `status` and the dashboard say that the loss of all machines would cost a volume.
func (s storedShop) loss(volume string) health.Backup {
	s.Helper()
	nodes, err := s.Leader().Docker().NodeList(s.Context(), swarm.NodeListOptions{})
	s.Must(err)
	stats, err := s.Leader().API().Stats(s.Context())
	s.Must(err)

	for _, b := range health.Backups(nodes, stats, time.Now()) {
		if slices.Contains(b.Volumes, volume) {
			return b
		}
	}
	s.Fatalf("status has no line for volume %s", volume)
	return health.Backup{}
}

func (s storedShop) awaitLoss(limit time.Duration, volume, want string) {
	s.Helper()
	s.Eventually(limit, volume+" would lose "+want, func() error {
		if got := s.loss(volume).LossText(); got != want {
			s.Pass(limit / 60)
			return fmt.Errorf("it would lose %s", got)
		}
		return nil
	})
}

// awaitStored waits until the volumes can be restored from the store, and `status` says so.
func (s storedShop) awaitStored(limit time.Duration, volumes ...string) {
	s.Helper()
	for _, volume := range volumes {
		s.Eventually(limit, "the store has "+volume, func() error {
			s.Pass(limit / 60)
			if b := s.loss(volume); b.Loss == nil {
				return fmt.Errorf("it would lose %s", b.LossText())
			}
			return s.checkStored(volume)
		})
	}
}

func (s storedShop) checkStored(volume string) error {
	store, err := snapshot.ParseOffSite(storeFile(s.storeDir()))
	s.Must(err)
	found, err := store.Inspect(s.Context(), s.VolumeSet(volume).ID, snapshot.Retention{Now: time.Now()})
	s.Must(err)

	if len(found.Headers) == 0 {
		return fmt.Errorf("the store has no snapshot of %s", volume)
	}
	return found.Restore(s.Context(), map[string]string{volume: volume}, &incoming{})
}

func TestEmptiedStoreIsNoticedAtTheNextBackup(t *testing.T) {
	runStoredShop(t, func(s storedShop) {
		s.KeepBackups()
		s.deploy(nil)
		tasks := s.Containers("busy")

		cutOff := s.Workers[1]
		s.Partition(cutOff)
		s.emptyStore()
		_, err := s.Leader().Docker().SecretCreate(s.Context(), swarm.SecretSpec{Name: "new", Data: []byte("x")})
		s.Must(err)

		s.awaitLoss(20*time.Second, "stopped", "everything")
		s.awaitStored(20*time.Second, "busy")

		s.Heal()
		s.awaitStored(time.Minute, "stopped")
		s.awaitLoss(time.Second, "stopped", "nothing")
		if report := s.Leader().Rehearse(); !report.Passed {
			s.Errorf("the rehearsal has failed: %+v", report)
		}
		if now := s.Containers("busy"); len(now) != len(tasks) {
			s.Errorf("busy has had %d containers, and now %d", len(tasks), len(now))
		}
	})
}

func TestIdleSwarmNoticesWhatItsStoreLoses(t *testing.T) {
	for _, c := range []struct {
		name, pattern string
		passes        bool
	}{
		{name: "everything", pattern: "*", passes: true},
		{name: "the snapshots' headers", pattern: "snapshots", passes: true},
		{name: "the backups of the state", pattern: "backups", passes: true},
		{name: "the packs", pattern: "packs"}, // the older snapshots are listed, and stay damaged
	} {
		t.Run(c.name, func(t *testing.T) {
			runStoredShop(t, func(s storedShop) {
				s.KeepBackups()
				s.deploy(nil)
				s.Pass(time.Minute) // for the backup of the last change

				for _, path := range s.objects(c.pattern) {
					s.Must(os.RemoveAll(path))
				}
				s.Pass(nextStoreCheck)

				s.awaitStored(time.Second, shopVolumes...)
				if report := s.Leader().Rehearse(); report.Passed != c.passes {
					s.Errorf("got the rehearsal %+v, want Passed: %t", report, c.passes)
				}
			})
		})
	}
}

// The leader never writes to a service's own store, so one holder's contact has to do for all.
func TestEmptiedStoreOfAService(t *testing.T) {
	runStoredShop(t, func(s storedShop) {
		secret := swarm.SecretSpec{Name: "store", Data: s.StoreFile()}
		_, err := s.Leader().Docker().SecretCreate(s.Context(), secret)
		s.Must(err)
		s.deploy(map[string]string{
			state.LabelVolumeCopies: "0", state.LabelVolumeOffSite: "store", state.LabelVolumeOffSiteEvery: "1m",
		})

		s.emptyStore()
		s.awaitStored(3*time.Minute, shopVolumes...)
	})
}

func TestMissingStorePromisesNothing(t *testing.T) {
	runStoredShop(t, func(s storedShop) {
		s.KeepBackups()
		s.deploy(nil)

		s.Must(os.Rename(s.storeDir(), s.storeDir()+".away"))
		for _, volume := range shopVolumes {
			s.awaitLoss(nextStoreCheck, volume, "everything")
		}

		s.Must(os.Rename(s.storeDir()+".away", s.storeDir()))
		s.awaitStored(3*time.Minute, shopVolumes...)
	})
}

func TestIntactStoreIsNeverInDoubt(t *testing.T) {
	runStoredShop(t, func(s storedShop) {
		s.KeepBackups()
		s.deploy(map[string]string{
			state.LabelVolumeCopies: "0", state.LabelVolumeOffSiteEvery: "1m", state.LabelVolumeOffSiteKeep: "1",
		})

		s.Must(snapshottest.BeginOutage(s.storeDir()))
		s.Pass(nextStoreCheck)
		s.Must(snapshottest.EndOutage(s.storeDir()))
		s.Workers[0].Kill()
		s.Workers[0].Start()
		s.Pass(nextStoreCheck)

		for _, volume := range shopVolumes {
			set := s.VolumeSet(volume)
			if failure := set.Copy(state.OffSite).Err; set.StoreLosses > 0 || failure != "" {
				s.Errorf("volume %s counts %d losses of its store, and has the error %q", volume, set.StoreLosses,
					failure)
			}
		}
	})
}

func TestFailedRehearsalTakesThePromiseBack(t *testing.T) {
	runStoredShop(t, func(s storedShop) {
		s.KeepBackups()
		s.deploy(nil)

		// The objects keep their sizes, so only a rehearsal finds this.
		intact := map[string][]byte{}
		for _, path := range s.objects("packs/*/*/*") {
			data, err := os.ReadFile(path)
			s.Must(err)
			intact[path] = data
			s.Must(os.WriteFile(path, make([]byte, len(data)), 0o600))
		}
		if s.Leader().Rehearse().Passed {
			s.Fatal("the rehearsal has passed with damaged packs")
		}
		for _, volume := range shopVolumes {
			s.awaitLoss(time.Second, volume, "perhaps everything, because its last rehearsal has failed")
		}

		for path, data := range intact {
			s.Must(os.WriteFile(path, data, 0o600))
		}
		if report := s.Leader().Rehearse(); !report.Passed {
			s.Fatalf("the rehearsal has failed: %+v", report)
		}
		s.awaitLoss(time.Second, "stopped", "nothing")
	})
}

func TestRehearsalThatMissesDataStartsTheUploads(t *testing.T) {
	runStoredShop(t, func(s storedShop) {
		s.KeepBackups()
		s.deploy(nil)
		s.Pass(time.Minute) // for the backup of the last change

		s.emptyStore()
		if s.Leader().Rehearse().Passed {
			s.Fatal("the rehearsal has passed with an empty store")
		}
		s.awaitLoss(time.Second, "stopped", "perhaps everything, because its last rehearsal has failed")

		s.Pass(30 * time.Second)
		if report := s.Leader().Rehearse(); !report.Passed {
			s.Errorf("the next rehearsal has failed, too: %+v", report)
		}
	})
}
