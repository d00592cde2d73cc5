package flags

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/docker/cli/opts"
	"github.com/docker/cli/opts/swarmopts"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
)

func set(t *testing.T, option value, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err := option.Set(text); err != nil {
			t.Fatalf("Set(%q): %v", text, err)
		}
	}
}

func TestFilterOption(t *testing.T) {
	option := NewFilterOption()
	set(t, &option, "name=web", "Name = db", "label=a=b", "")
	option.Value().Add("node", "only in the copy")

	got, err := filters.ToJSON(option.Value())
	if want := `{"label":{"a=b":true},"name":{"db":true,"web":true}}`; err != nil || got != want {
		t.Errorf("the filters are %s, %v; want %s", got, err, want)
	}
}

func TestMountOption(t *testing.T) {
	var option MountOption
	set(t, &option,
		"src=kv,dst=/plain",
		"src=kv,dst=/labeled,volume-label=a=b,volume-nocopy,volume-subpath=sub",
		"dst=/nfs,volume-driver=local,volume-opt=type=nfs",
		"type=bind,src=/srv,dst=/bind,ro,bind-propagation=rslave,bind-recursive=disabled,bind-create-src",
		"type=tmpfs,dst=/tmp,tmpfs-size=1k,tmpfs-mode=1777",
		"type=image,src=tools:1,dst=/tools,image-subpath=bin")

	want := []mount.Mount{
		{Type: mount.TypeVolume, Source: "kv", Target: "/plain"},
		{Type: mount.TypeVolume, Source: "kv", Target: "/labeled", VolumeOptions: &mount.VolumeOptions{
			Labels: map[string]string{"a": "b"}, NoCopy: true, Subpath: "sub", DriverConfig: &mount.Driver{},
		}},
		{Type: mount.TypeVolume, Target: "/nfs", VolumeOptions: &mount.VolumeOptions{
			DriverConfig: &mount.Driver{Name: "local", Options: map[string]string{"type": "nfs"}},
		}},
		{Type: mount.TypeBind, Source: "/srv", Target: "/bind", ReadOnly: true, BindOptions: &mount.BindOptions{
			Propagation: mount.PropagationRSlave, NonRecursive: true, CreateMountpoint: true,
		}},
		{Type: mount.TypeTmpfs, Target: "/tmp", TmpfsOptions: &mount.TmpfsOptions{SizeBytes: 1024, Mode: 0o1777}},
		{Type: mount.TypeImage, Source: "tools:1", Target: "/tools", ImageOptions: &mount.ImageOptions{Subpath: "bin"}},
	}
	if diff := cmp.Diff(want, option.Value()); diff != "" {
		t.Errorf("mounts (-want +got):\n%s", diff)
	}
}

func TestMountOptionRefuses(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"src=kv", "target is required"},
		{"src=,dst=/data", "value is empty"},
		{"dst=/data,color=red", "unknown option 'color'"},
		{"type=bind,src=/srv,dst=/data,bind-nonrecursive", "use bind-recursive=disabled"},
	} {
		if err := new(MountOption).Set(c.text); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Set(%q) = %v, want %q", c.text, err, c.want)
		}
	}
}

func TestSecretAndConfigOptions(t *testing.T) {
	texts := []string{"short", "source=long,target=/long,uid=1,gid=2,mode=0400"}

	var secrets SecretOption
	set(t, &secrets, texts...)
	wantSecrets := []*swarm.SecretReference{
		{SecretName: "short", File: &swarm.SecretReferenceFileTarget{Name: "short", UID: "0", GID: "0", Mode: 0o444}},
		{SecretName: "long", File: &swarm.SecretReferenceFileTarget{Name: "/long", UID: "1", GID: "2", Mode: 0o400}},
	}
	if diff := cmp.Diff(wantSecrets, secrets.Value()); diff != "" {
		t.Errorf("secrets (-want +got):\n%s", diff)
	}

	var configs ConfigOption
	set(t, &configs, texts...)
	wantConfigs := []*swarm.ConfigReference{
		{ConfigName: "short", File: &swarm.ConfigReferenceFileTarget{Name: "short", UID: "0", GID: "0", Mode: 0o444}},
		{ConfigName: "long", File: &swarm.ConfigReferenceFileTarget{Name: "/long", UID: "1", GID: "2", Mode: 0o400}},
	}
	if diff := cmp.Diff(wantConfigs, configs.Value()); diff != "" {
		t.Errorf("configs (-want +got):\n%s", diff)
	}
}

func TestParsePorts(t *testing.T) {
	for _, c := range []struct {
		text string
		want swarm.PortConfig
	}{
		{"80", swarm.PortConfig{Protocol: "tcp", TargetPort: 80, PublishMode: "ingress"}},
		{"5353:53/UDP", swarm.PortConfig{Protocol: "udp", TargetPort: 53, PublishedPort: 5353, PublishMode: "ingress"}},
		{"target=80,mode=host", swarm.PortConfig{Protocol: "tcp", TargetPort: 80, PublishMode: "host"}},
	} {
		if got, err := ParsePorts(c.text); err != nil || !slices.Equal(got, []swarm.PortConfig{c.want}) {
			t.Errorf("ParsePorts(%q) = %+v, %v; want %+v", c.text, got, err, c.want)
		}
	}
}

// TestParseRefusesUnknownFields converts to a type that has only some of the fields of a mount.
func TestParseRefusesUnknownFields(t *testing.T) {
	type olderMount struct {
		Type, Target string
		TmpfsOptions *struct{ SizeBytes int64 }
	}

	for _, c := range []struct{ text, unknown string }{
		{"type=tmpfs,dst=/tmp,tmpfs-size=1k", ""},
		{"type=tmpfs,dst=/tmp,readonly", "ReadOnly"},
		{"type=tmpfs,dst=/tmp,tmpfs-mode=700", "Mode"},
	} {
		_, err := parse[olderMount](new(opts.MountOpt), c.text)
		if c.unknown == "" && err != nil {
			t.Errorf("%s: %v, want no error", c.text, err)
		}
		if c.unknown != "" && (err == nil || !strings.Contains(err.Error(), c.unknown)) {
			t.Errorf("%s: %v, want an error that names %s", c.text, err, c.unknown)
		}
	}
}

// TestNoFieldIsHiddenFromParse: parse would silently drop a field of docker/cli's types that JSON leaves out.
func TestNoFieldIsHiddenFromParse(t *testing.T) {
	var check func(reflect.Type)
	check = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			check(typ.Elem())
		case reflect.Struct:
			for field := range typ.Fields() {
				if !field.IsExported() || field.Tag.Get("json") == "-" {
					t.Errorf("%s.%s is not encoded, so parse would drop it", typ, field.Name)
				}
				check(field.Type)
			}
		}
	}

	check(reflect.TypeOf(new(opts.MountOpt).Value()))
	check(reflect.TypeOf(new(swarmopts.PortOpt).Value()))
	check(reflect.TypeOf(new(swarmopts.SecretOpt).Value()))
	check(reflect.TypeOf(new(swarmopts.ConfigOpt).Value()))
}
