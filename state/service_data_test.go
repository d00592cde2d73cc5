package state

import (
	"maps"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

func TestDataOf(t *testing.T) {
	bind := func(source, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeBind, Source: source, Target: target}
	}
	volume := func(o *mount.VolumeOptions) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: "v", Target: "/v", VolumeOptions: o}
	}
	readOnly := func(m mount.Mount) mount.Mount {
		m.ReadOnly = true
		return m
	}
	kept := func(at string) DataPath { return DataPath{Kind: PathKept, Service: "app", Path: at, Volume: "k"} }
	dropped := func(at string) DataPath { return DataPath{Kind: PathDropped, Service: "app", Path: at} }

	project := map[string]string{LabelProjectBinds: `["/srv/shop/data"]`}
	sharedBinds := map[string]string{LabelSharedBinds: "true"}
	nfs := &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"type": "nfs"}}}
	bound := func(driver, device string) mount.Mount {
		options := map[string]string{"type": "none", "o": "rw,bind", "device": device}
		return volume(&mount.VolumeOptions{DriverConfig: &mount.Driver{Name: driver, Options: options}})
	}
	ofProject := &mount.VolumeOptions{Labels: map[string]string{LabelProjectPath: "./v"}}

	for name, c := range map[string]struct {
		image  string
		labels map[string]string
		mount  mount.Mount
		path   DataPath
		want   DataKind
	}{
		"a named volume":           {mount: volume(nil), want: DataNamed},
		"one that is only read":    {mount: readOnly(volume(nil)), want: DataNamed},
		"a project's volume":       {mount: volume(ofProject), want: DataProject},
		"a volume on NFS":          {mount: volume(nfs), want: DataShared},
		"NFS that is only read":    {mount: readOnly(volume(nfs))},
		"a volume with o: bind":    {mount: bound("local", "/srv/pg"), want: DataBind},
		"one of a system's path":   {mount: bound("", "/var/log")},
		"one of another driver":    {mount: bound("other", "/srv/pg"), want: DataShared},
		"a project's bind mount":   {labels: project, mount: bind("/srv/shop/data/", "/d"), want: DataProject},
		"a project's settings":     {labels: project, mount: readOnly(bind("/srv/shop/data", "/d")), want: DataProject},
		"a machine's path":         {labels: project, mount: bind("/mnt/media", "/media"), want: DataBind},
		"a path that is only read": {mount: readOnly(bind("/mnt/media", "/media"))},
		"a socket":                 {mount: bind("/srv/agent.sock", "/agent.sock")},
		"the root directory":       {mount: bind("/", "/host")},
		"shared bind mounts":       {labels: sharedBinds, mount: bind("/mnt/media", "/media"), want: DataShared},
		"a database":               {image: "postgres:18", mount: bind("/db", "/var/lib/postgresql"), want: DataBind},
		"an unknown image":         {image: "vault", mount: bind("/srv/vault", "/data"), want: DataBind},
		"what another service writes": {
			mount: readOnly(bind("/srv/x", "/x")), path: DataPath{Kind: PathDirectory, Path: "/srv/x"}, want: DataBind,
		},
		"a changed unnamed volume": {path: kept("/data"), want: DataUnnamed},
		"an unchanged one":         {path: DataPath{Kind: PathKept, Service: "app", Path: "/data", Unused: true}},
		"another service's":        {path: DataPath{Kind: PathKept, Service: "db", Path: "/data"}},
		"one for temporary files":  {path: kept("/tmp"), want: DataCache},
		"one for logs":             {path: kept("/var/log/nginx"), want: DataCache},
		"one beside a cache":       {path: kept("/tmpdata"), want: DataUnnamed},
		"one that ends":            {path: dropped("/data"), want: DataDropped},
		"a cache that ends":        {path: dropped("/tmp")},
		"dependencies that end":    {mount: readOnly(bind("/src", "/app")), path: dropped("/app/node_modules")},
	} {
		t.Run(name, func(t *testing.T) {
			spec := &swarm.ServiceSpec{}
			spec.Name = "app"
			spec.Labels = map[string]string{LabelKeepUnnamed: "true"}
			maps.Copy(spec.Labels, c.labels)
			spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: c.image, Mounts: []mount.Mount{c.mount}}

			got := DataOf(spec, []DataPath{c.path})

			if c.want == "" && len(got) == 0 {
				return
			}
			if len(got) != 1 || got[0].Kind != c.want {
				t.Errorf("got %+v, want kind %q", got, c.want)
			}
		})
	}
}

func TestSystemDirectoriesAreNoData(t *testing.T) {
	isData := func(source string, labels map[string]string, recorded ...DataPath) bool {
		spec := &swarm.ServiceSpec{}
		spec.Labels = labels
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source, Target: "/in"}},
		}
		return len(DataOf(spec, recorded)) > 0
	}

	for source, want := range map[string]bool{
		"/etc": false, "/home": false, "/home/ada": false, "/root": false, "/var/lib": false, "/tmp": false,
		"/tmp/x": false, "/var/log": false, "/var/log/app": false,
		"/var/lib/docker": false, "/var/lib/docker/containers": false, "/var/lib/docker/volumes": false,
		"/var/lib/docker/volumes/db/_data": true, "/var/lib/dockerapp": true,
		"/etc/letsencrypt": true, "/home/ada/notes": true, "/root/db": true, "/var/lib/app": true, "/tmpdata": true,
	} {
		if got := isData(source, nil); got != want {
			t.Errorf("%s is data: %t, want %t", source, got, want)
		}

		// The last release has backed these up.
		for _, labels := range []map[string]string{
			{LabelProjectBinds: `["` + source + `"]`}, {LabelVolumeBackup: "true"}, {LabelMountBackup + "/in": "true"},
		} {
			if !isData(source, labels) {
				t.Errorf("%s is no data with the labels %v", source, labels)
			}
		}
		if !isData(source, nil, DataPath{Kind: PathDirectory, Path: source}) {
			t.Errorf("%s is no data although its node has recorded it", source)
		}
	}
}

func TestBackupChoice(t *testing.T) {
	const media = LabelMountBackup + "/media"

	for name, c := range map[string]struct {
		labels map[string]string
		kind   DataKind
		want   BackupChoice
	}{
		"a volume":              {kind: DataNamed, want: BackupAlways},
		"a cache":               {kind: DataCache, want: BackupAlways},
		"a project's directory": {kind: DataProject, want: BackupIfItFits},
		"a machine's path":      {kind: DataBind, want: BackupIfItFits},
		"one that is asked for": {map[string]string{LabelVolumeBackup: "true"}, DataBind, BackupAlways},
		"shared storage":        {map[string]string{LabelVolumeBackup: "true"}, DataShared, BackupLeftOut},
		"an exempt service":     {map[string]string{LabelVolumeBackup: "false"}, DataBind, BackupDeclined},
		"an exempt mount":       {map[string]string{media: "false"}, DataProject, BackupDeclined},
		"the label that options need": {
			map[string]string{LabelVolumeBackup: "true", LabelVolumeOffSiteEvery: "5m"}, DataBind, BackupIfItFits,
		},
		"the mount's label wins": {
			map[string]string{LabelVolumeBackup: "false", media: "true"}, DataProject, BackupAlways,
		},
	} {
		d := Data{Kind: c.kind, Target: "/media", Path: "/srv/media"}
		if c.kind == DataNamed || c.kind == DataCache {
			d.Path, d.Volume = "", "media"
		}

		if got := d.Backup(c.labels); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
