package rehearsal

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/database"
	"github.com/meshswarm/meshswarm/internal/snapshot"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Database is what a node needs to start a database on restored volumes. It has no key of the store.
type Database struct {
	// Set is the ID of the set of its volumes.
	Set string `json:"Set"`
	// Task has the service's spec, without networks, and with no mounts but those in memory.
	Task state.AssignedTask `json:"Task"`
	// Mounts are those of the restored volumes. Their sources are the names in the snapshot.
	Mounts []mount.Mount `json:"Mounts"`
	// Contents are its secrets and configs, by ID.
	Contents map[string]Content `json:"Contents,omitempty"`
	// Omitted has the targets of the mounts that it may miss.
	Omitted []string `json:"Omitted,omitempty"`
	// Size is the bytes of the files and of the WAL.
	Size int64 `json:"Size"`
	// Postgres is the data directory in the container, if the database is PostgreSQL. Otherwise Witnesses are the paths
	// of its oldest and newest files, by which the node tells that the server uses the restored ones.
	Postgres  string   `json:"Postgres,omitempty"`
	Witnesses []string `json:"Witnesses,omitempty"`

	// verdict is set if there is no point in starting it.
	verdict Outcome
	// subpaths has, by target, the part of a seed that is mounted there.
	subpaths map[string]string
}

// Service returns the name of the database's service.
func (d Database) Service() string { return d.Task.Task.ServiceName }

// Content is a secret or a config.
type Content struct {
	Data     []byte `json:"Data"`
	Template bool   `json:"Template,omitempty"`
}

// Outcome is the result of starting a Database. With neither Failure nor Declined, it became ready on its own data.
type Outcome struct {
	Node string `json:"Node,omitempty"`
	// Failure is why it did not become ready. Declined is why that could not be found out.
	Failure  string `json:"Failure,omitempty"`
	Declined string `json:"Declined,omitempty"`
}

// witnessCount is how many of the oldest, and of the newest files are Witnesses.
const witnessCount = 16

// databases returns the databases of a set. If several services mount a database's volume, as one that dumps it does,
// the likeliest server counts.
func (r *run) databases(ctx context.Context, s *state.VolumeSet, in *snapshot.Inspection) (all []Database, _ error) {
	var candidates []Database
	for _, user := range s.Users {
		service := r.saved.ServiceByName(user.Service)
		if service == nil || service.Mode().Job() || service.Spec.TaskTemplate.ContainerSpec == nil {
			continue
		}
		if d := r.describe(s, service, user.Slot, &in.Headers[0]); d.isRecognized() {
			d.Size = in.Headers[0].Size + in.WALSize
			candidates = append(candidates, d)
		}
	}
	slices.SortStableFunc(candidates, func(a, b Database) int { return cmp.Compare(b.likelihood(), a.likelihood()) })
	taken := map[string]bool{}
	for _, d := range candidates {
		if taken[d.dataMount().Source] {
			continue
		}
		if err := d.findData(ctx, in); err != nil {
			return nil, err
		}
		if d.isClient() {
			continue
		}
		for _, m := range d.Mounts {
			taken[m.Source] = true
		}
		all = append(all, d)
	}
	return all, nil
}

func (d *Database) spec() *swarm.ContainerSpec { return d.Task.Spec.ContainerSpec }

// dataMount returns the restored mount that most likely has the data. It is zero if the service can write to none.
func (d *Database) dataMount() (found mount.Mount) {
	for _, m := range d.Mounts {
		if !m.ReadOnly && (found.Source == "" || database.IsDataDir(m.Target)) {
			found = m
		}
	}
	return found
}

func (d *Database) isRecognized() bool {
	data := d.dataMount()
	return data.Source != "" && (database.IsServer(d.spec().Image) || database.IsDataDir(data.Target))
}

// isClient reports whether the service only uses the tools in a server's image, as one that writes dumps to a volume
// does. It is valid after findData.
func (d *Database) isClient() bool {
	if d.Postgres != "" || database.IsDataDir(d.dataMount().Target) {
		return false
	}
	return dumps.MatchString(strings.Join(slices.Concat(d.spec().Command, d.spec().Args), " ")) ||
		database.IsPostgres(d.spec().Image)
}

// dumps matches the programs that copy another server's data.
var dumps = regexp.MustCompile(`\b(mysqldump|mariadb-dump|mongodump)\b|-cli\b.*--rdb\b`)

// mayBeClient reports whether the service runs a program of its own on files that only the image's name suggests to be
// a database. It is valid after findData.
func (d *Database) mayBeClient() bool {
	c := d.spec()
	runsScript := len(c.Command) > 0 || (len(c.Args) > 0 && strings.HasSuffix(c.Args[0], "sh"))
	return runsScript && d.Postgres == "" && !database.IsDataDir(d.dataMount().Target)
}

func (d *Database) likelihood() (n int) {
	for _, sign := range []bool{
		database.IsServer(d.spec().Image), database.IsDataDir(d.dataMount().Target), len(d.spec().Command) == 0,
		d.spec().Healthcheck != nil,
	} {
		if sign {
			n++
		}
	}
	return n
}

// describe returns a slot of a service as a Database, whether or not it is one.
func (r *run) describe(s *state.VolumeSet, service *state.Service, slot int, h *snapshot.Header) Database {
	spec := service.Clone().Spec.TaskTemplate
	spec.Networks = nil
	d := Database{Set: s.ID, Contents: map[string]Content{}, subpaths: map[string]string{}, Task: state.AssignedTask{
		Task: state.Task{ServiceID: service.ID, ServiceName: service.Spec.Name, Slot: slot},
		Spec: spec, ServiceLabels: service.Spec.Labels, RegistryAuth: service.RegistryAuth,
	}}
	placeholders := state.NewPlaceholders(&d.Task.Task, service.Spec.Labels, "", swarm.Platform{})
	if holder := r.saved.Node(s.Holder); holder != nil {
		d.Task.Task.NodeID = holder.ID
		placeholders = state.NewPlaceholders(&d.Task.Task, service.Spec.Labels, holder.Description.Hostname,
			holder.Description.Platform)
		for _, p := range holder.Paths {
			if p.KeptFor(&service.Spec) && p.Slot == slot && h.Has(p.Volume) {
				d.Mounts = append(d.Mounts, mount.Mount{Type: mount.TypeVolume, Source: p.Volume, Target: p.Path})
			}
		}
	}
	d.sortMounts(placeholders, h)
	r.addContents(&d)
	d.cutSeeds()
	return d
}

// unneeded matches the targets of mounts without which a database that has its data starts all the same.
var unneeded = regexp.MustCompile(`^/(etc/(localtime|timezone)|docker-entrypoint-initdb\.d(/.*)?|dev/shm)$`)

// sortMounts takes every mount that could reach the node or a volume of production out of the spec.
func (d *Database) sortMounts(placeholders state.Placeholders, h *snapshot.Header) {
	c := d.spec()
	var inMemory []mount.Mount
	for _, m := range c.Mounts {
		target := path.Clean(m.Target)
		source, _ := placeholders.Expand(m.Source) // no snapshot has a volume with a malformed name
		isRestored := m.Type == mount.TypeVolume && h.Has(source)
		seed := state.SeedOf(c, m)
		switch {
		case m.Type == mount.TypeTmpfs:
			inMemory = append(inMemory, m)
		case m.Type == mount.TypeVolume && m.Source == "": // a kept volume, or one that starts empty
		case seed != nil && (!isRestored || state.IsSeededFile(m)):
			d.mountSeed(seed, m)
		case isRestored:
			restored := mount.Mount{Type: mount.TypeVolume, Source: source, Target: target, ReadOnly: m.ReadOnly}
			if m.VolumeOptions != nil && m.VolumeOptions.Subpath != "" {
				restored.VolumeOptions = &mount.VolumeOptions{Subpath: m.VolumeOptions.Subpath}
			}
			d.Mounts = append(d.Mounts, restored)
		case !unneeded.MatchString(target):
			d.Omitted = append(d.Omitted, target)
		}
	}
	c.Mounts = inMemory
	c.Secrets = slices.DeleteFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		return state.IsSeed(r) || (state.IsArchive(r) && unneeded.MatchString(r.File.Name))
	})
}

// addContents takes the secrets and configs from the backup.
func (r *run) addContents(d *Database) {
	for _, ref := range d.spec().Secrets {
		switch secret := r.saved.Secret(ref.SecretID); {
		case secret == nil:
			d.verdict.Failure = "the backup lacks its secret " + ref.SecretName
		case secret.Spec.Driver != nil:
			d.verdict.Declined = fmt.Sprintf("its secret %s comes from a plugin", ref.SecretName)
		default:
			d.Contents[ref.SecretID] = Content{secret.Spec.Data, secret.Spec.Templating != nil}
		}
	}
	for _, ref := range d.spec().Configs {
		if config := r.saved.Config(ref.ConfigID); config == nil {
			d.verdict.Failure = "the backup lacks its config " + ref.ConfigName
		} else {
			d.Contents[ref.ConfigID] = Content{config.Spec.Data, config.Spec.Templating != nil}
		}
	}
}

// writablePath returns where the container can write to a path of the snapshot, or "".
func (d *Database) writablePath(entry string) string {
	for _, m := range d.Mounts {
		root := m.Source
		if m.VolumeOptions != nil {
			root = path.Join(root, m.VolumeOptions.Subpath)
		}
		if !m.ReadOnly && snapshot.Within(entry, root) {
			return path.Join(m.Target, entry[len(root):])
		}
	}
	return ""
}

type file struct {
	path    string
	changed time.Time
}

// findData looks for the database's files in the snapshot. A server without them would initialize a new database.
func (d *Database) findData(ctx context.Context, in *snapshot.Inspection) error {
	var files []file // the oldest and the newest, in order
	var control file
	err := in.List(ctx, func(e *snapshot.Entry) {
		f := file{d.writablePath(e.Path), e.ModTime}
		if f.path == "" || e.Type != snapshot.File || e.Size == 0 || strings.HasSuffix(f.path, ".log") {
			return
		}
		if strings.HasSuffix(f.path, "/global/pg_control") && (control.path == "" || f.changed.After(control.changed)) {
			control = f // an upgrade leaves the old directory beside the new one
		}
		i, _ := slices.BinarySearchFunc(files, f, func(a, b file) int { return a.changed.Compare(b.changed) })
		files = slices.Insert(files, i, f)
		if len(files) > 2*witnessCount {
			files = slices.Delete(files, witnessCount, witnessCount+1)
		}
	})
	target := d.dataMount().Target
	lacksData := len(files) == 0 || snapshot.Within(target, "/var/lib/postgresql")
	switch {
	case control.path != "":
		d.Postgres = path.Dir(path.Dir(control.path))
	case lacksData && database.IsDataDir(target):
		d.verdict = Outcome{Failure: fmt.Sprintf("snapshot %s has no database in %s, so the server would start with "+
			"an empty one; check that it keeps its data there", in.Headers[0].ID, target)}
	case len(files) == 0:
		d.verdict = Outcome{Declined: "its volume has no files yet, so the server would start with an empty database"}
	default:
		for _, f := range files {
			d.Witnesses = append(d.Witnesses, f.path)
		}
	}
	return err
}
