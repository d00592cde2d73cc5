package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/label"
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
	// restored are the Mounts with their snapshots, and home is the one with the database's files.
	restored []restored
	home     restored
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

// databases returns the databases that keep their files in a set, whose snapshots are in. If several services mount a
// database's volume, as one that dumps it does, the likeliest server counts.
func (r *run) databases(ctx context.Context, s *state.VolumeSet, in *snapshot.Inspection) (all []Database, _ error) {
	var candidates []Database
	for _, user := range s.Users {
		service := r.saved.ServiceByName(user.Service)
		if service == nil || service.Mode().Job() || service.Spec.TaskTemplate.ContainerSpec == nil {
			continue
		}
		if d := r.describe(s, service, user.Slot); d.mayKeepFilesIn(s) {
			r.inspected[s.ID] = in
			r.openMounts(ctx, &d)
			candidates = append(candidates, d)
		}
	}
	slices.SortStableFunc(candidates, func(a, b Database) int { return cmp.Compare(b.likelihood(), a.likelihood()) })

	taken := map[string]bool{}
	for _, d := range candidates {
		if err := d.findData(ctx); err != nil {
			return nil, err
		}
		if d.home.in != in || taken[d.home.root()] || d.isClient() {
			continue
		}

		d.setMounts()
		r.addContents(&d)
		d.cutSeeds()
		logNotices(d.spec())

		for _, m := range d.restored {
			taken[m.root()] = true
		}
		all = append(all, d)
	}

	return all, nil
}

func (d *Database) spec() *swarm.ContainerSpec { return d.Task.Spec.ContainerSpec }

// dataMount returns the restored mount that most likely has the data. It is zero if all have only settings.
func (d *Database) dataMount() (found restored) {
	for _, m := range d.restored {
		if m.role > found.role {
			found = m
		}
	}
	return found
}

// mayKeepFilesIn reports whether the service is a recognized database that can write to a volume of a set.
func (d *Database) mayKeepFilesIn(s *state.VolumeSet) bool {
	isRecognized := dbimage.IsServer(d.spec().Image) || d.dataMount().role == roleDataDir
	writes := func(m restored) bool { return m.set.ID == s.ID && !m.ReadOnly }
	return isRecognized && slices.ContainsFunc(d.restored, writes)
}

// isClient reports whether the service only uses the tools in a server's image, as one that writes dumps to a volume
// does. It is valid after findData.
func (d *Database) isClient() bool {
	if d.Postgres != "" || dbimage.IsDataDir(d.dataMount().Target) {
		return false
	}
	return dumps.MatchString(strings.Join(slices.Concat(d.spec().Command, d.spec().Args), " ")) ||
		dbimage.IsPostgres(d.spec().Image)
}

// dumps matches the programs that copy another server's data.
var dumps = lazyregexp.New(`\b(mysqldump|mariadb-dump|mongodump)\b|-cli\b.*--rdb\b`)

// mayBeClient reports whether the service runs a program of its own on files that only the image's name suggests to be
// a database. It is valid after findData.
func (d *Database) mayBeClient() bool {
	c := d.spec()
	runsScript := len(c.Command) > 0 || (len(c.Args) > 0 && strings.HasSuffix(c.Args[0], "sh"))
	return runsScript && d.Postgres == "" && !dbimage.IsDataDir(d.dataMount().Target)
}

func (d *Database) likelihood() (n int) {
	for _, sign := range []bool{
		dbimage.IsServer(d.spec().Image), dbimage.IsDataDir(d.dataMount().Target), len(d.spec().Command) == 0,
		d.spec().Healthcheck != nil,
	} {
		if sign {
			n++
		}
	}
	return n
}

// TaskSpec returns the spec with which a service is rehearsed. It has the limits of the service's tasks, but no
// networks, devices or hooks.
func TaskSpec(service *state.Service) swarm.TaskSpec {
	spec := service.Revision().Clone().Spec
	spec.Networks = nil
	delete(spec.ContainerSpec.Labels, devices.Label)
	state.DropForOneOff(label.Container, spec.ContainerSpec.Labels)
	return spec
}

// describe returns a slot of a service as a Database, whether or not it is one. Its spec still has all mounts.
func (r *run) describe(s *state.VolumeSet, service *state.Service, slot int) Database {
	spec := TaskSpec(service)
	d := Database{Set: s.ID, Contents: map[string]Content{}, subpaths: map[string]string{}, Task: state.AssignedTask{
		Task: state.Task{ServiceID: service.ID, ServiceName: service.Spec.Name, Slot: slot},
		Spec: spec, ServiceLabels: service.Spec.Labels, RegistryAuth: service.RegistryAuth,
	}}

	// RabbitMQ names its directory after the host. In a recovery, only a stack's replica gets the name that it had.
	if c := spec.ContainerSpec; slot != 0 && service.Spec.Labels[state.LabelStack] != "" {
		c.Hostname = cmp.Or(c.Hostname, r.saved.SlotHostname(service, slot))
	}

	var machine swarm.NodeDescription
	if holder := r.saved.Node(s.Holder); holder != nil {
		d.Task.Task.NodeID = holder.ID
		machine = holder.Description
	}

	placeholders := state.NewPlaceholders(&d.Task.Task, service.Spec.Labels, machine.Hostname, machine.Platform)
	d.restored = r.locate(s, service, slot, placeholders)
	return d
}

// addDriversSecret adds a secret that has a driver. A backup has its content only if it is a certificate.
func (r *run) addDriversSecret(d *Database, secret *state.Secret) {
	domain, isCertificate := state.CertificateDomain(&secret.Spec)
	switch c := r.saved.TaskCertificate(domain); {
	case !isCertificate:
		d.verdict.Declined = fmt.Sprintf("its secret %s comes from a plugin", secret.Spec.Name)
	case c == nil || c.Chain == nil:
		d.verdict.Declined = "it had no certificate for " + domain + " yet"
	default:
		d.Contents[secret.ID] = Content{Data: c.TaskFile()}
	}
}

// addContents takes the secrets and configs from the backup.
func (r *run) addContents(d *Database) {
	for _, ref := range d.spec().Secrets {
		switch secret := r.saved.Secret(ref.SecretID); {
		case secret == nil:
			d.verdict.Failure = "the backup lacks its secret " + ref.SecretName
		case secret.Spec.Driver != nil:
			r.addDriversSecret(d, secret)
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
