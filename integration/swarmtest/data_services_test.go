package swarmtest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const (
	dataStack  = "shop"
	projectDir = "/home/ada/shop"
	cacheDir   = "/var/cache/app"
	// sharedDir is a directory that the user creates on every machine.
	sharedDir = "/mnt/media"
)

// spread says how many sets of files a service has at each of its mounts.
type spread int

const (
	once    spread = iota // one for all its tasks
	perSlot               // one for each replica
	perNode               // one on each node that runs a task
)

// app is a service, with what its user means by its mounts. The test never asks state.DataOf about that.
type app struct {
	spec   swarm.ServiceSpec
	spread spread
	// data are the targets of the mounts that no task may start without.
	data []string
	// settings are the targets that tasks only read, and inputs those of them with the user's files.
	settings, inputs []string
	// leftOut are the sources that the backup may lack, and then has to list.
	leftOut []string

	declared []string // the image's VOLUMEs
	userDirs []string // exist, with files, on home before the first deploy
	home     *Node
	isLoose  bool // it is in no stack
	migrates bool // a pre_start hook migrates its data in each deploy
	// isExempt is set if the user has exempted its data from the backup, and isStranded once that data is lost.
	isExempt, isStranded bool
}

func (a *app) name() string                    { return a.spec.Name }
func (a *app) container() *swarm.ContainerSpec { return a.spec.TaskTemplate.ContainerSpec }
func (a *app) hasCopies() bool                 { return a.spec.Labels[state.LabelVolumeCopies] != "" }
func (a *app) failsOver() bool                 { return a.spec.Labels[state.LabelVolumeFailover] != "" }

func (a *app) String() string {
	var mounts []string
	for _, m := range a.container().Mounts {
		mounts = append(mounts, m.Source+":"+m.Target)
	}
	return fmt.Sprintf("%s (%s, %s) mounts %v, has the VOLUMEs %v and the labels %v", a.name(), a.container().Image,
		state.ModeOf(a.spec.Mode), mounts, a.declared, a.spec.Labels)
}

func (a *app) addMount(m mount.Mount) { a.container().Mounts = append(a.container().Mounts, m) }

func (a *app) addVolume(source, target string) {
	a.addMount(mount.Mount{Type: mount.TypeVolume, Source: source, Target: target})
	a.data = append(a.data, target)
}

func (a *app) addBind(source, target string) {
	a.addMount(bind(source, target))
	a.data = append(a.data, target)
}

func (a *app) addUnnamed(target string) {
	if !slices.Contains(a.data, target) {
		a.declared = append(a.declared, target)
		a.data = append(a.data, target)
	}
}

// bind returns a bind mount as Compose's short syntax gives it.
func bind(source, target string) mount.Mount {
	options := &mount.BindOptions{CreateMountpoint: true}
	return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, BindOptions: options}
}

// drawApps returns a stateless service whose image has a cache, and some services with data.
func (s *dataStory) drawApps() []*app {
	web := &app{spec: Service("web", 1), declared: []string{pick(s.story, "/tmp", "/var/log/web", "/run/web")}}
	s.setImage(web, "nginx")
	apps := []*app{web}

	kinds := []func(*app){s.drawSingle, s.drawReplicated, s.drawSingle, s.drawSeveral, s.drawLoose}
	for i, draw := range kinds {
		a := &app{spec: Service(fmt.Sprintf("%s_app%d", dataStack, i+1), 1), spread: once}
		a.home = pick(s.story, s.Nodes...)
		if s.isOnNode {
			a.home = s.Managers[0]
		}

		s.setImage(a, "nextcloud")
		draw(a)
		if s.chance(2) && len(a.leftOut) == 0 && !a.hasCopies() {
			a.spec.Labels[state.LabelVolumeBackup] = "true"
			a.spec.Labels[state.LabelVolumeEvery] = "1m"
		}
		a.migrates = s.chance(2) && !a.isLoose && a.spread != perNode
		apps = append(apps, a)
	}

	return apps
}

// setImage gives a service an image of its own from a repository.
func (s *dataStory) setImage(a *app, repository string) {
	a.container().Image = s.names.word(repository) + ":" + a.name()
}

// drawSingle gives a service with one replica any mounts.
func (s *dataStory) drawSingle(a *app) {
	s.drawSome(a, 1+s.rand.IntN(2), s.addNamed, s.addProjectData, s.addProjectData, s.addUploads, s.addUploads,
		s.addDatabase, s.addVault, s.addArchive)
	if len(a.declared) == 0 && s.chance(4) { // only its unnamed volumes would be a listed cache
		s.setImage(a, "redis")
	}

	s.drawSome(a, s.rand.IntN(3), s.addSettings, s.addCache, s.addMedia, s.addShared, s.addTmpfs)
}

// drawReplicated gives a service volumes with copies.
func (s *dataStory) drawReplicated(a *app) {
	a.spec.Labels[state.LabelVolumeCopies] = "1"
	a.spec.Labels[state.LabelVolumeEvery] = "20s"
	if !s.chance(4) {
		a.spec.Labels[state.LabelVolumeFailover] = "15s"
	}

	s.setImage(a, pick(s.story, "nextcloud", "mariadb", "redis"))
	s.addNamed(a)
	s.drawSome(a, 1+s.rand.IntN(2), s.addUploads, s.addHidden, s.addHidden, s.addCache, s.addShared)
}

// drawSeveral gives a service several tasks.
func (s *dataStory) drawSeveral(a *app) {
	*a.spec.Mode.Replicated.Replicas = 2

	switch pick(s.story, "shared", "slots", "per-node", "global") {
	case "shared":
		s.addNamed(a)
	case "slots":
		a.spread = perSlot
		a.addVolume(a.name()+"-{{.Task.Slot}}", s.names.path("/data"))
	case "per-node":
		a.spread = perNode
		a.spec.Labels[state.LabelVolumePlacement] = state.VolumesPerNode
		s.addNamed(a)
	case "global":
		a.spread = perNode
		a.spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
		s.drawSome(a, 1, s.addNamed, s.addNamed, s.addUploads)
	}

	s.drawSome(a, s.rand.IntN(2), s.addCache, s.addTmpfs)
}

// drawLoose makes a service one of `docker service create`, which has none of a stack's defaults.
func (s *dataStory) drawLoose(a *app) {
	a.spec.Name = "loose"
	a.isLoose = true
	s.setImage(a, pick(s.story, "nextcloud", "mariadb", "redis"))

	if s.chance(3) {
		s.addNamed(a)
		a.spec.Labels[state.LabelVolumeBackup] = "false"
		a.isExempt = true
		a.leftOut = append(a.leftOut, a.name()+"_data")
		return
	}
	s.drawSome(a, 1, s.addNamed, s.addNamed, s.addVault)
}

// drawSome calls count different ones of adders. Those that are listed twice are likelier.
func (s *dataStory) drawSome(a *app, count int, adders ...func(*app)) {
	for _, i := range s.rand.Perm(len(adders))[:count] {
		adders[i](a)
	}
}

func (s *dataStory) addNamed(a *app)   { a.addVolume(a.name()+"_data", s.names.path("/data")) }
func (s *dataStory) addUploads(a *app) { a.addUnnamed(s.names.path("/uploads")) }

// addHidden gives the image a VOLUME inside the named volume, so that the files only seem to be there.
func (s *dataStory) addHidden(a *app) { a.addUnnamed(s.names.path("/data/18")) }

// addCache gives the image a VOLUME at a listed path, which has the same name in both runs.
func (s *dataStory) addCache(a *app) { a.declared = append(a.declared, cacheDir) }

func (s *dataStory) addTmpfs(a *app) {
	a.addMount(mount.Mount{Type: mount.TypeTmpfs, Target: s.names.path("/scratch")})
}

// addDatabase makes the service a database with its files in a directory of the machine, or in its image's VOLUME.
func (s *dataStory) addDatabase(a *app) {
	target := s.names.path("/var/lib/mysql")
	s.setImage(a, "mariadb")
	if s.chance(3) {
		a.addUnnamed(target)
		return
	}

	s.addDirectory(a, s.names.path("/srv/"+a.name()), target)
}

// addVault gives a service a directory of the machine that nothing marks as special.
func (s *dataStory) addVault(a *app) {
	s.addDirectory(a, s.names.path("/opt/"+a.name()), s.names.path("/vault/data"))
}

// addDirectory mounts a directory of the machine for data. In a stack, the user may have filled it before.
func (s *dataStory) addDirectory(a *app, source, target string) {
	a.addBind(source, target)
	if s.chance(2) && !a.isLoose {
		a.userDirs = append(a.userDirs, source)
	}
}

// addProjectData mounts ./data, which the checkout may have or lack.
func (s *dataStory) addProjectData(a *app) {
	target := s.names.path("/app/data")
	if slices.Contains(a.data, target) {
		return
	}

	m := s.projectMount(a, "data", target)
	a.addMount(m)
	a.data = append(a.data, target)
	if s.isOnNode && s.chance(2) {
		a.userDirs = append(a.userDirs, m.Source)
	}
}

// addSettings mounts ./config, which no task changes.
func (s *dataStory) addSettings(a *app) {
	m := s.projectMount(a, "config", s.names.path("/etc/app"))
	if s.isOnNode {
		m.ReadOnly = s.chance(2)
		a.userDirs = append(a.userDirs, m.Source)
		a.inputs = append(a.inputs, m.Target)
	} else {
		m.VolumeOptions.Labels[state.LabelSeeded] = "true"
	}
	a.addMount(m)
	a.settings = append(a.settings, m.Target)
}

// projectMount returns what `meshswarm deploy` makes of a directory of the project.
func (s *dataStory) projectMount(a *app, name, target string) mount.Mount {
	dir := strings.TrimPrefix(a.name(), dataStack+"_") + "-" + s.names.word(name)
	if !s.isOnNode {
		labels := map[string]string{state.LabelStack: dataStack, state.LabelProjectPath: "./" + dir}
		options := &mount.VolumeOptions{NoCopy: true, Labels: labels}
		volume := dataStack + "_" + dir
		return mount.Mount{Type: mount.TypeVolume, Source: volume, Target: target, VolumeOptions: options}
	}

	source := s.names.path(projectDir) + "/" + dir
	list, err := json.Marshal(append(state.ProjectBinds(a.spec.Labels), source))
	s.Must(err)
	a.spec.Labels[state.LabelProjectBinds] = string(list)
	return bind(source, target)
}

// addMedia mounts the directory that every machine has, and that another service may mount too.
func (s *dataStory) addMedia(a *app) { a.addBind(s.names.path(sharedDir), s.names.path("/media")) }

// addArchive mounts a directory outside the project, which the user includes in the backup whatever its size. It may
// be the device of a volume with `o: bind`.
func (s *dataStory) addArchive(a *app) {
	source, target := s.names.path("/mnt/"+a.name()), s.names.path("/archive")
	a.addBind(source, target)
	if s.seed%4 >= 2 {
		driver := &mount.Driver{Options: map[string]string{"type": "none", "o": "bind", "device": source}}
		a.container().Mounts[len(a.container().Mounts)-1] = mount.Mount{
			Type: mount.TypeVolume, Source: a.name() + "_archive", Target: target,
			VolumeOptions: &mount.VolumeOptions{DriverConfig: driver},
		}
	}

	a.spec.Labels[state.LabelMountBackup+target] = "true"
	a.userDirs = append(a.userDirs, source)
}

// addShared mounts a volume on a file server.
func (s *dataStory) addShared(a *app) {
	driver := &mount.Driver{Name: "local", Options: map[string]string{"type": "nfs", "device": ":/export"}}
	source, target := a.name()+"_nfs", s.names.path("/nfs")
	options := &mount.VolumeOptions{DriverConfig: driver}
	a.addMount(mount.Mount{Type: mount.TypeVolume, Source: source, Target: target, VolumeOptions: options})
	a.leftOut = append(a.leftOut, source)
}

// release returns the spec of a service in a release of its project.
func (a *app) release(version int) swarm.ServiceSpec {
	container := *a.container()
	container.Env = []string{fmt.Sprint("RELEASE=", version)}

	spec := Compose(a.spec)
	spec.TaskTemplate.ContainerSpec = &container
	if a.migrates {
		spec.Labels[state.LabelPreStart] = fmt.Sprint("migrate ", version)
	}
	return spec
}

// deployApps deploys the next release of the stack, which replaces all its tasks.
func (s *dataStory) deployApps() {
	s.version++
	s.Notef("the user deploys release %d", s.version)

	var specs []swarm.ServiceSpec
	for _, a := range s.apps {
		if !a.isLoose {
			specs = append(specs, a.release(s.version))
		}
	}
	s.Deploy(dataStack, specs...)

	for _, a := range s.apps {
		if a.migrates {
			s.checkMigration(a)
		}
	}
}

// checkMigration fails unless the first replica has started with the new schema in all its data.
func (s *dataStory) checkMigration(a *app) {
	tasks := running(s.Swarm, a.name())
	first := slices.MinFunc(tasks, func(a, b Container) int { return a.Task.Task.Slot - b.Task.Task.Slot })

	for _, target := range a.data {
		if got, want := first.Mount(target).Found.Schema, fmt.Sprint(s.version); got != want {
			s.Errorf("task %s has started with the schema %q in %s, want %q from its hook", first.Task.Task.Name(),
				got, target, want)
		}
	}
}

// createApps prepares the machines, and creates the services.
func (s *dataStory) createApps() {
	for _, a := range s.apps {
		s.Notef("service %s", a)
		s.DeclareVolumes(a.container().Image, a.declared...)
		s.DeclareSettings(a.container().Image, a.settings...)
		for _, dir := range a.userDirs {
			s.ledger.putFiles(a.home, dir)
		}
	}

	s.deployApps()
	for _, a := range s.apps {
		if a.isLoose {
			s.Create(a.spec)
		}
	}
}
