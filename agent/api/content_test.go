package api

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

func secretSpec(name, data string) swarm.SecretSpec {
	return swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(data)}
}

func configSpec(name, data string) swarm.ConfigSpec {
	return swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(data)}
}

func TestSecrets(t *testing.T) {
	fc, c := startManager(t)
	ctx := t.Context()
	if l, err := c.SecretList(ctx, swarm.SecretListOptions{}); err != nil || l == nil || len(l) != 0 {
		t.Errorf("no secrets: %v, %v", l, err)
	}
	made, err := c.SecretCreate(ctx, secretSpec("db.password", strings.Repeat("x", state.MaxSecret-1)))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.SecretCreate(ctx, secretSpec("db.password2", "x")); err != nil {
		t.Fatal(err)
	}
	_, err = c.SecretCreate(ctx, secretSpec("DB.password", "x"))
	wantError(t, err, cerrdefs.IsConflict, "already exists")
	for _, name := range []string{made.ID, "db.password", made.ID[:20]} {
		s, raw, err := c.SecretInspectWithRaw(ctx, name)
		if err != nil || s.ID != made.ID || s.Spec.Data != nil || s.Spec.Labels == nil ||
			bytes.Contains(raw, []byte("eHh4")) {
			t.Errorf("%s: %+v, %v", name, s.Spec.Annotations, err)
		}
	}
	for f, want := range map[string]int{
		"name=db.pass": 2, "names=db.password": 1, "id=" + made.ID[:20]: 1, "label=a": 0,
	} {
		k, v, _ := strings.Cut(f, "=")
		l, err := c.SecretList(ctx, swarm.SecretListOptions{Filters: filters.NewArgs(filters.Arg(k, v))})
		if err != nil || len(l) != want || want > 0 && l[0].Spec.Data != nil {
			t.Errorf("%s: %d secrets, %v", f, len(l), err)
		}
	}
	_, err = c.SecretList(ctx, swarm.SecretListOptions{Filters: filters.NewArgs(filters.Arg("color", "red"))})
	wantError(t, err, cerrdefs.IsInvalidArgument, "invalid filter")

	s, _, _ := c.SecretInspectWithRaw(ctx, made.ID)
	s.Spec.Labels = map[string]string{"a": "b"}
	if err := c.SecretUpdate(ctx, made.ID, s.Version, s.Spec); err != nil {
		t.Error(err)
	}
	if kept := fc.store.View().Secret(made.ID); len(kept.Spec.Data) != state.MaxSecret-1 || kept.Spec.Labels["a"] != "b" {
		t.Errorf("after an update of labels: %d bytes, %v", len(kept.Spec.Data), kept.Spec.Labels)
	}
	wantError(t, c.SecretUpdate(ctx, made.ID, s.Version, s.Spec), cerrdefs.IsInternal, textOutOfSequence)
	s, _, _ = c.SecretInspectWithRaw(ctx, made.ID)
	s.Spec.Data = []byte("other")
	wantError(t, c.SecretUpdate(ctx, made.ID, s.Version, s.Spec), cerrdefs.IsInvalidArgument,
		"only updates to Labels are allowed")
	if err := c.SecretRemove(ctx, "db.password"); err != nil {
		t.Error(err)
	}
	wantError(t, c.SecretRemove(ctx, made.ID), cerrdefs.IsNotFound, "not found")
}

func TestConfigs(t *testing.T) {
	t.Parallel()
	_, c := startManager(t)
	ctx := t.Context()
	if l, err := c.ConfigList(ctx, swarm.ConfigListOptions{}); err != nil || l == nil || len(l) != 0 {
		t.Errorf("no configs: %v, %v", l, err)
	}
	made, err := c.ConfigCreate(ctx, configSpec("nginx.conf", strings.Repeat("x", state.MaxConfig-1)))
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.ConfigCreate(ctx, configSpec("nginx.conf", "x"))
	wantError(t, err, cerrdefs.IsConflict, "already exists")
	o, _, err := c.ConfigInspectWithRaw(ctx, "nginx.conf")
	if err != nil || len(o.Spec.Data) != state.MaxConfig-1 {
		t.Errorf("%d bytes, %v", len(o.Spec.Data), err)
	}
	o.Spec.Labels = map[string]string{"a": "b"}
	if err := c.ConfigUpdate(ctx, made.ID, o.Version, o.Spec); err != nil {
		t.Error(err)
	}
	l, err := c.ConfigList(ctx, swarm.ConfigListOptions{Filters: filters.NewArgs(filters.Arg("label", "a=b"))})
	if err != nil || len(l) != 1 || len(l[0].Spec.Data) != state.MaxConfig-1 {
		t.Errorf("%v, %v", len(l), err)
	}
	o, _, _ = c.ConfigInspectWithRaw(ctx, "nginx.conf")
	o.Spec.Data = []byte("y")
	wantError(t, c.ConfigUpdate(ctx, made.ID, o.Version, o.Spec), cerrdefs.IsInvalidArgument,
		"only updates to Labels are allowed")
	if err := c.ConfigRemove(ctx, made.ID); err != nil {
		t.Error(err)
	}
	wantError(t, c.ConfigRemove(ctx, made.ID), cerrdefs.IsNotFound, "not found")
}

// TestCompareSecret: a client can check whether a secret has a certain content, and learns nothing else.
func TestCompareSecret(t *testing.T) {
	_, c := startManager(t)
	if _, err := c.SecretCreate(t.Context(), secretSpec("s", "hunter2")); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		path, body, want string
		code             int
	}{
		{"/meshswarm/secrets/s/compare", "hunter2", `{"Same":true}`, 200},
		{"/meshswarm/secrets/s/compare", "hunter", `{"Same":false}`, 200},
		{"/meshswarm/secrets/s/compare", "", `{"Same":false}`, 200},
		// "t" could be the start of an ID.
		{"/meshswarm/secrets/no-such/compare", "hunter2", `{"message":"secret no-such not found"}`, 404},
	} {
		if code, _, text := raw(t, socketOf(c), http.MethodPost, tt.path, tt.body); code != tt.code ||
			strings.TrimSpace(text) != tt.want {
			t.Errorf("%s with %q: %d %s", tt.path, tt.body, code, text)
		}
	}
}

func TestContentRefused(t *testing.T) {
	_, c := startManager(t)
	templated := configSpec("x", "x")
	templated.Templating = &swarm.Driver{Name: "jinja"}
	for _, tt := range []struct {
		name string
		spec swarm.ConfigSpec
		text string
	}{
		{"no name", configSpec("", "x"), "name must be provided"},
		{"spaces", configSpec("a b", "x"), "invalid name"},
		{"dot at the end", configSpec("a.", "x"), "invalid name"},
		{"long name", configSpec(strings.Repeat("a", 65), "x"), "only 64"},
		{"empty", configSpec("x", ""), "larger than 0 and less than 1024000 bytes"},
		{"too large", configSpec("x", strings.Repeat("x", state.MaxConfig)), "less than 1024000 bytes"},
		{"template driver", templated, "unrecognized template driver"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := c.ConfigCreate(t.Context(), tt.spec)
			wantError(t, err, cerrdefs.IsInvalidArgument, tt.text)
		})
	}
	_, err := c.SecretCreate(t.Context(), secretSpec("x", strings.Repeat("x", state.MaxSecret)))
	wantError(t, err, cerrdefs.IsInvalidArgument, "less than 512000 bytes")
	driven := secretSpec("x", "y")
	driven.Driver = &swarm.Driver{Name: "vault"}
	_, err = c.SecretCreate(t.Context(), driven)
	wantError(t, err, cerrdefs.IsInvalidArgument, "its driver vault has its content")
	driven.Data, driven.Driver.Name = nil, ""
	_, err = c.SecretCreate(t.Context(), driven)
	wantError(t, err, cerrdefs.IsInvalidArgument, "secret driver must have a name")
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
			"a file has nothing in it"},
		{"upwards", []*swarm.SecretReference{secretRef("s1", "../../../etc/shadow")}, nil, "leads out of the"},
		{"upwards to a folder", nil, []*swarm.ConfigReference{configRef("c1", "/a/b/..")}, "names no file"},
		{"folder", []*swarm.SecretReference{secretRef("s1", "a/")}, nil, "names no file"},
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
			if tt.err == "" && err != nil || tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)) {
				t.Errorf("%v, want %q", err, tt.err)
			}
		})
	}
}

func TestContentInUse(t *testing.T) {
	fc, c := startManager(t)
	made, err := c.SecretCreate(t.Context(), secretSpec("s", "x"))
	if err != nil {
		t.Fatal(err)
	}
	with := spec("web")
	with.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: made.ID, SecretName: "s"}}
	without := spec("web")
	for _, tt := range []struct {
		name string
		s    state.Service
		used bool
	}{
		{"now", state.Service{Spec: with}, true},
		{"being removed", state.Service{Spec: with, PendingDelete: true}, false},
		{"before", state.Service{Spec: without, PreviousSpec: &with}, false},
		{"before a paused update", state.Service{Spec: without, PreviousSpec: &with,
			UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStatePaused}}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.s.ID = "web"
			fc.apply(t, state.Op{Action: state.Create, Object: &tt.s})
			defer fc.apply(t, state.Op{Action: state.Delete, Object: &tt.s})
			err := contentInUse(fc.store.View(), fc.store.View().Secret(made.ID))
			if want := "secret 's' is in use by the following service: web"; tt.used &&
				(err == nil || err.Error() != want) || !tt.used && err != nil {
				t.Errorf("%v", errors.Unwrap(err))
			}
		})
	}
}
