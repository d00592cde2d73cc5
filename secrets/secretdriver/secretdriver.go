package secretdriver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

const (
	capability = "secretprovider"
	// Timeout bounds one call to a plugin. A node waits for its manager's answer a little longer.
	Timeout = 8 * time.Second
	// MaxValue bounds a secret's value in bytes, exclusive, like that of a stored secret.
	MaxValue = state.MaxSecret
)

// Drivers are the secret drivers of this machine.
type Drivers struct {
	// Managed lists the engine's plugins. Optional.
	Managed func(ctx context.Context) (types.PluginsListResponse, error)
	// Sockets are the directories with NAME.sock, and with ID/SOCKET of managed plugins. Specs are the directories with
	// NAME.spec and NAME.json.
	Sockets, Specs []string
}

// New returns the drivers of this machine: the managed plugins of its engine, and those in dir, which is the node's own
// directory, and in the directories where Docker looks.
func New(engine *client.Client, dir string) *Drivers {
	d := &Drivers{Managed: func(ctx context.Context) (types.PluginsListResponse, error) {
		return engine.PluginList(ctx, filters.NewArgs())
	}}
	d.Sockets, d.Specs = directories(dir, os.Getenv("XDG_RUNTIME_DIR"))
	return d
}

// Secret gets the value of a secret for a task.
func (d *Drivers) Secret(ctx context.Context, v state.View, s *state.Secret, t *state.Task) ([]byte, error) {
	return d.Get(ctx, s.Spec.Driver.Name, newRequest(v, s, t))
}

// Get gets a value from the driver with this name.
func (d *Drivers) Get(ctx context.Context, driver string, r Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	value, err := d.get(ctx, driver, r)
	if err != nil {
		return nil, fmt.Errorf("secret driver %s: %w", driver, err)
	}
	return value, nil
}

func (d *Drivers) get(ctx context.Context, driver string, r Request) ([]byte, error) {
	p, err := d.find(ctx, driver)
	if err != nil {
		return nil, err
	}
	defer p.close()
	if !p.managed {
		var manifest struct{ Implements []string }
		if err := p.call(ctx, "/Plugin.Activate", nil, &manifest); err != nil {
			return nil, err
		}
		if !slices.Contains(manifest.Implements, capability) {
			return nil, fmt.Errorf("the plugin implements %q, not %s", manifest.Implements, capability)
		}
	}
	var answer struct {
		Value []byte
		Err   string
	}
	if err := p.call(ctx, "/SecretProvider.GetSecret", r, &answer); err != nil {
		return nil, err
	}
	switch {
	case answer.Err != "":
		return nil, errors.New(answer.Err)
	case len(answer.Value) == 0 || len(answer.Value) >= MaxValue:
		return nil, fmt.Errorf("it gave %d bytes: a secret must be larger than 0 and less than %d",
			len(answer.Value), MaxValue)
	}
	return answer.Value, nil
}
