package validate

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestReferences(t *testing.T) {
	store := state.New()
	if err := store.Apply(1, state.Batch{Ops: []state.Op{
		{Action: state.Create, Object: &state.Secret{ID: "s1", Spec: secretSpec("name-of-s1", "x")}},
		{Action: state.Create, Object: &state.Secret{ID: "s2", Spec: secretSpec("name-of-s2", "x")}},
		{Action: state.Create, Object: &state.Config{ID: "c1", Spec: configSpec("name-of-c1", "x")}},
	}}); err != nil {
		t.Fatal(err)
	}
	edit := func(r *swarm.SecretReference, f func(*swarm.SecretReference)) *swarm.SecretReference { f(r); return r }
	for _, tt := range []struct {
		name    string
		secrets []*swarm.SecretReference
		configs []*swarm.ConfigReference
		err     string
	}{
		{"good", []*swarm.SecretReference{secretRef("s1", "a"), secretRef("s2", "/etc/a"), secretRef("s1", "sub/a")},
			[]*swarm.ConfigReference{configRef("c1", "a"), configRef("c1", "/run/secrets/c")}, ""},
		{"nil", []*swarm.SecretReference{nil}, nil, "malformed"},
		{"no target", []*swarm.SecretReference{{SecretID: "s1", SecretName: "x"}}, nil, "no target"},
		{"empty target", []*swarm.SecretReference{secretRef("s1", "")}, nil, "invalid target file name"},
		{"unknown", []*swarm.SecretReference{secretRef("s8", "a"), secretRef("s9", "b")}, nil,
			"secrets not found: name-of-s8, name-of-s9"},
		{"another name", []*swarm.SecretReference{edit(secretRef("s1", "a"),
			func(r *swarm.SecretReference) { r.SecretName = "x" })}, nil, "secret not found: x"},
		{"unknown config", nil, []*swarm.ConfigReference{configRef("s1", "a")}, "config not found: name-of-s1"},
		{"same target", []*swarm.SecretReference{secretRef("s1", "a"), secretRef("s2", "a")}, nil,
			"secret references 'name-of-s1' and 'name-of-s2' have a conflicting target: '/run/secrets/a'"},
		{"same target written in another way",
			[]*swarm.SecretReference{secretRef("s1", "a"), secretRef("s2", "/run//secrets/./a")}, nil,
			"conflicting target"},
		{"secret and config", []*swarm.SecretReference{secretRef("s1", "/a")},
			[]*swarm.ConfigReference{configRef("c1", "a")}, "conflicting target"},
		{"file in a file", []*swarm.SecretReference{secretRef("s1", "a/b"), secretRef("s2", "a")}, nil,
			"one path is inside the other, which is a file"},
		{"upwards", []*swarm.SecretReference{secretRef("s1", "../../../etc/shadow")}, nil, "leads out of the"},
		{"upwards to a directory", nil, []*swarm.ConfigReference{configRef("c1", "/a/b/..")}, "names no file"},
		{"directory", []*swarm.SecretReference{secretRef("s1", "a/")}, nil, "names no file"},
		{"root", nil, []*swarm.ConfigReference{configRef("c1", "/")}, "names no file"},
		{"NUL", []*swarm.SecretReference{secretRef("s1", "a\x00b")}, nil, "control characters"},
		{"long name", []*swarm.SecretReference{secretRef("s1", strings.Repeat("a", 256))}, nil, "at most 255 bytes"},
		{"long path", []*swarm.SecretReference{secretRef("s1", strings.Repeat("/aaaaaaa", 512))}, nil,
			"at most 4095 bytes"},
		{"owner", []*swarm.SecretReference{edit(secretRef("s1", "a"),
			func(r *swarm.SecretReference) { r.File.UID = "root" })}, nil, "must be a number"},
		{"runtime", nil, []*swarm.ConfigReference{{ConfigID: "c1", ConfigName: "x",
			Runtime: &swarm.ConfigReferenceRuntimeTarget{}}}, "credential spec"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := &swarm.ContainerSpec{Secrets: tt.secrets, Configs: tt.configs}
			err := validateReferences(c)
			if err == nil {
				err = checkReferences(store.View(), c)
			}
			if (err == nil) != (tt.err == "") || (err != nil && !strings.Contains(err.Error(), tt.err)) {
				t.Errorf("%v, want %q", err, tt.err)
			}
		})
	}
}

func secretRef(id, target string) *swarm.SecretReference {
	return &swarm.SecretReference{
		SecretID:   id,
		SecretName: "name-of-" + id,
		File:       &swarm.SecretReferenceFileTarget{Name: target, UID: "0", GID: "0", Mode: 0o444},
	}
}

func configRef(id, target string) *swarm.ConfigReference {
	return &swarm.ConfigReference{
		ConfigID:   id,
		ConfigName: "name-of-" + id,
		File:       &swarm.ConfigReferenceFileTarget{Name: target, Mode: 0o444},
	}
}

func secretSpec(name, data string) swarm.SecretSpec {
	return swarm.SecretSpec{Name: name, Data: []byte(data)}
}

func configSpec(name, data string) swarm.ConfigSpec {
	return swarm.ConfigSpec{Name: name, Data: []byte(data)}
}
