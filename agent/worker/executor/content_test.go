package executor_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

func secret(id, target string, mode os.FileMode) *swarm.SecretReference {
	return &swarm.SecretReference{
		SecretID:   id,
		SecretName: id + "-name",
		File:       &swarm.SecretReferenceFileTarget{Name: target, UID: "1234", GID: "99", Mode: mode},
	}
}

func config(id, target string) *swarm.ConfigReference {
	return &swarm.ConfigReference{
		ConfigID:   id,
		ConfigName: id + "-name",
		File:       &swarm.ConfigReferenceFileTarget{Name: target, Mode: 0o444},
	}
}

// TestContent: secrets and configs are at their paths, with their owners, and only in memory.
func TestContent(t *testing.T) {
	t.Parallel()
	api := engine(t)
	canary := "canary" + state.NewID()
	var away atomic.Bool
	away.Store(true)
	n := newNode(t, api, func(cfg *executor.Config) {
		cfg.Content = func(_ context.Context, _ string, kind state.Kind, id string) ([]byte, form, error) {
			if away.Load() {
				return nil, state.PlainContent, errors.New("no manager answers")
			}
			if id == "template" {
				return []byte(`{{secret "plain"}} for {{.Service.Name}} {{env "WHO"}}`), state.TemplateContent, nil
			}
			return []byte(canary + string(kind)), state.PlainContent, nil
		}
	})
	e := n.life(t)
	at := workertest.NewTask("files", "/run/secrets/plain", "/opt/app/key", "/template", "/etc/hosts", "/away/"+canary)
	spec := at.Spec.ContainerSpec
	spec.User, spec.ReadOnly, spec.Env = "1234", true, []string{"WHO=me"}
	spec.Secrets = []*swarm.SecretReference{
		secret("plain", "plain", 0o400),
		secret("other", "/opt/app/key", 0o440),
		secret("out", "/away/"+canary, 0o444),
	}
	spec.Configs = []*swarm.ConfigReference{config("template", "template"), config("hosts", "/etc/hosts")}
	c, err := e.Controller(at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Remove(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := c.Prepare(t.Context()); !errors.Is(err, worker.ErrTemporary) ||
		!strings.Contains(err.Error(), "waiting for the content of") {
		t.Fatalf("without a manager: %v", err)
	}
	away.Store(false)
	if err := c.Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	e = n.life(t) // another process starts what this one has prepared
	away.Store(true)
	if c, err = e.Controller(at); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf(
		"/run/secrets/plain 400 1234:99 %[1]ssecret false\n/opt/app/key 440 1234:99 %[1]ssecret false\n"+
			"/template 444 0:0 %[1]ssecret for %[2]s me false\n/etc/hosts 444 0:0 %[1]sconfig false\n"+
			"/away/%[1]s 444 1234:99 %[1]ssecret false\n",
		canary,
		at.Task.ServiceName,
	)
	if i, err := api.Info(t.Context()); err == nil && i.Driver == "erofs" && os.Getuid() != 0 {
		// Without privileges, the built-in engine shows all files of the host as the container's user's.
		want = strings.NewReplacer(" 1234:99 ", " 1234:0 ", " 0:0 ", " 1234:0 ").Replace(want)
	}
	deadline := time.Now().Add(30 * time.Second)
	for got := ""; got != want; got = output(t, e, at.Task.ID) {
		if time.Now().After(deadline) {
			t.Fatalf("task says:\n%swant:\n%s", got, want)
		}
		time.Sleep(20 * time.Millisecond)
	}
	if _, err := os.Lstat("/tmp/" + canary); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a link in the image led out of the container: %v", err)
	}
	for _, name := range []string{at.Task.Name(), "meshswarm-sandbox-" + at.Task.ID} {
		_, raw, err := api.ContainerInspectWithRaw(t.Context(), name, true)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(strings.ReplaceAll(string(raw), "/away/"+canary, ""), canary) {
			t.Errorf("%s: the container's configuration has the content", name)
		}
	}
	err = filepath.WalkDir(n.cfg.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if strings.Contains(string(b), canary) {
			t.Errorf("%s has the content", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	ours := volume.ListOptions{Filters: filters.NewArgs(filters.Arg("label", state.LabelTask+"="+at.Task.ID))}
	if l, err := api.VolumeList(t.Context(), ours); err != nil || len(l.Volumes) != 1 ||
		l.Volumes[0].Options["type"] == "" {
		text, _ := json.Marshal(l)
		t.Errorf("volumes while it runs: %s, %v", text, err)
	}
	if err := c.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	if l, err := api.VolumeList(t.Context(), ours); err != nil || len(l.Volumes) != 0 {
		t.Errorf("volumes after its end: %d, %v", len(l.Volumes), err)
	}
}

// TestContentRefused: a task whose secrets or configs cannot be written ends with a reason.
func TestContentRefused(t *testing.T) {
	t.Parallel()
	n := newNode(t, engine(t), func(cfg *executor.Config) {
		cfg.Content = func(_ context.Context, _ string, _ state.Kind, id string) ([]byte, form, error) {
			switch id {
			case "gone":
				return nil, state.PlainContent, fmt.Errorf("not found: %w", fs.ErrNotExist)
			case "template":
				return []byte(`{{secret "no"}}`), state.TemplateContent, nil
			}
			return []byte("x"), state.PlainContent, nil
		}
	})
	e := n.life(t)
	for _, tt := range []struct {
		name string
		ref  *swarm.SecretReference
		want string
	}{
		{"removed", secret("gone", "a", 0o400), "secret gone-name: it was removed"},
		{"template", secret("template", "a", 0o400), "secret target no not found"},
		{"upwards", secret("a", "../../../a", 0o400), "leads out of the container"},
		{"below proc", secret("a", "/proc/a", 0o400), "/proc"},
		{"over a directory", secret("a", "/proc", 0o400), "proc"},
		{"no target", &swarm.SecretReference{SecretID: "a", SecretName: "a-name"}, "secret a-name has no target"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			at := workertest.NewTask("run")
			at.Spec.ContainerSpec.Secrets = []*swarm.SecretReference{tt.ref}
			c, err := e.Controller(at)
			if err != nil {
				if !strings.Contains(err.Error(), tt.want) {
					t.Errorf("%v, want %q", err, tt.want)
				}
				return
			}
			err = c.Prepare(t.Context())
			if err == nil {
				err = c.Start(t.Context())
			}
			if err == nil || errors.Is(err, worker.ErrTemporary) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%v, want %q", err, tt.want)
			}
			if err := c.Remove(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

type form = state.ContentForm
