package apiserver

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func secretSpec(name, data string) swarm.SecretSpec {
	return swarm.SecretSpec{Name: name, Data: []byte(data)}
}

func configSpec(name, data string) swarm.ConfigSpec {
	return swarm.ConfigSpec{Name: name, Data: []byte(data)}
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
	for _, name := range []string{made.ID, "db.password", "DB.Password", made.ID[:20]} {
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
		if err != nil || len(l) != want || (want > 0 && l[0].Spec.Data != nil) {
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
	if kept := fc.store.View().Secret(made.ID); len(kept.Spec.Data) != state.MaxSecret-1 ||
		kept.Spec.Labels["a"] != "b" {
		t.Errorf("after an update of labels: %d bytes, %v", len(kept.Spec.Data), kept.Spec.Labels)
	}
	wantError(t, c.SecretUpdate(ctx, made.ID, s.Version, s.Spec), cerrdefs.IsInternal, "update out of sequence")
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
	o, _, err := c.ConfigInspectWithRaw(ctx, "NGINX.conf")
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
	wantError(t, err, cerrdefs.IsInvalidArgument, "its driver vault provides the content")
	driven.Data, driven.Driver.Name = nil, ""
	_, err = c.SecretCreate(t.Context(), driven)
	wantError(t, err, cerrdefs.IsInvalidArgument, "secret driver must have a name")
}
